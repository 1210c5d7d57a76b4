//! The history file format: round trips, helpful errors, and no panic on any input.

use proptest::prelude::*;
use quorate_checks::history::{
    ByteString, History, KeyRange, Kind, Malformed, Micros, OpNumber, Problem, Reader, Writer,
};
use quorate_checks::lease::Bounds;
use quorate_checks::linearizable::guided::Passes;
use quorate_checks::linearizable::{Budget, Verdict, guided, wgl};
use quorate_checks::revision;

use crate::arbitrary::any_history;

const HEADER: &str = "{\"format\":\"quorate-history\",\"version\":2}\n";

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(100) })]

    #[test]
    fn histories_round_trip(history in any_history()) {
        let text = history.write(Vec::new()).unwrap();
        let lines = text.iter().filter(|byte| **byte == b'\n').count();
        prop_assert_eq!(lines, 1 + history.clone().into_records().len());
        prop_assert_eq!(History::read(&text[..]).unwrap(), history.clone());
        let mut writer = Writer::new(Vec::new()).unwrap();
        history.into_records().iter().for_each(|record| writer.write(record).unwrap());
        prop_assert_eq!(writer.finish().unwrap(), text);
    }

    #[test]
    fn any_history_is_checked_without_a_panic(history in any_history()) {
        let one = guided::check(&history, Budget::default(), Passes::InTurn);
        let two = wgl::check(&history, Budget::default());
        prop_assert_eq!(
            matches!(one, Verdict::Illegal(_)), matches!(two, Verdict::Illegal(_)), "{} {}", one, two
        );
        drop((revision::sessions(&history), revision::endpoints(&history), one.to_string()));
    }

    #[test]
    fn any_bytes_are_read_without_a_panic(bytes in any::<Vec<u8>>()) {
        drop(History::read(&bytes[..]));
        let mut text = HEADER.as_bytes().to_vec();
        text.extend(bytes);
        drop(History::read(&text[..]));
    }

    #[test]
    fn corrupted_histories_are_read_without_a_panic(
        history in any_history(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        let mut text = history.write(Vec::new()).unwrap();
        let at = at.index(text.len());
        text[at] = byte;
        if let Err(error) = History::read(&text[..]) {
            prop_assert!(error.to_string().starts_with("line "));
        }
    }
}

fn error(lines: &str) -> String {
    History::read(format!("{HEADER}{lines}").as_bytes()).expect_err("no history").to_string()
}

const PUT: &str = r#"{"op":1,"client":0,"invoked":10,"returned":25,"request":{"put":{"key":"a","value":"x"}},"outcome":{"ok":{"put":{"revision":2}}}}"#;

#[test]
fn text_stays_text_and_other_bytes_are_hexadecimal() {
    for (bytes, json) in [
        (&b"a/1"[..], r#""a/1""#),
        ("käse \"".as_bytes(), r#""käse \"""#),
        (b"", r#""""#),
        (b"{\"hex\":\"00\"}", r#""{\"hex\":\"00\"}""#),
        (b"\0", r#"{"hex":"00"}"#),
        (b"a\n", r#"{"hex":"610a"}"#),
        (b"\xff\x10", r#"{"hex":"ff10"}"#),
    ] {
        let value = ByteString::from(bytes);
        assert_eq!(serde_json::to_string(&value).unwrap(), json);
        assert_eq!(serde_json::from_str::<ByteString>(json).unwrap(), value);
    }
    for invalid in
        [r#"{"hex":"0"}"#, r#"{"hex":"0g"}"#, r#"{"hex":"00","x":"1"}"#, "{}", "[1]", "1"]
    {
        assert!(serde_json::from_str::<ByteString>(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn a_line_is_as_documented() {
    let history = History::read(format!("{HEADER}{PUT}\n").as_bytes()).unwrap();
    assert_eq!(history.operations()[0].returned(), Some(Micros(25)));
    assert_eq!(history.write(Vec::new()).unwrap(), format!("{HEADER}{PUT}\n").into_bytes());
    // The final newline is optional, and the header may have extra fields.
    let text = format!("{{\"seed\":7,{}{PUT}", &HEADER[1..]);
    assert_eq!(History::read(text.as_bytes()).unwrap(), history);
}

#[test]
fn errors_report_the_line_and_what_was_expected() {
    for (lines, line, parts) in [
        (
            PUT.replace("\"client\":0,", ""),
            2,
            &["missing field `client`", "expected a line like"][..],
        ),
        (PUT.replace("\"put\":{\"key\"", "\"putt\":{\"key\""), 2, &["unknown variant `putt`"]),
        (PUT.replace("\"op\":1", "\"op\":1.5"), 2, &["floating point", "u64"]),
        (PUT.replace("\"client\"", "\"colour\":1,\"client\""), 2, &["unknown field `colour`"]),
        (PUT.replace("\"returned\":25,", ""), 2, &["add the time"]),
        (PUT.replace("\"returned\":25", "\"returned\":9"), 2, &["at least 10"]),
        (PUT.replace(r#"{"ok":{"put":{"revision":2}}}"#, r#"{"unknown":"cut"}"#), 2, &["omit it"]),
        (
            PUT.replace("\"ok\":{\"put\"", "\"ok\":{\"range\""),
            2,
            &["put with the response of a range"],
        ),
        (
            PUT.replace(
                "{\"put\":{\"revision\":2}",
                "{\"delete_range\":{\"revision\":2,\"deleted\":1}",
            ),
            2,
            &["put with the response of a delete_range", "{\"ok\":{\"put\""],
        ),
        (format!("{PUT}\n{PUT}"), 3, &["duplicate operation 1;"]),
        (format!("{PUT}\n\n."), 4, &["expected a line like"]),
        (PUT[..40].to_owned(), 2, &["EOF", "expected a line like"]),
        (PUT.replace(r#""key":"a""#, r#""key":{"hex":"0"}"#), 2, &["even number of digits"]),
    ] {
        let error = error(&lines);
        assert!(error.starts_with(&format!("line {line}: ")), "{error}");
        for part in parts {
            assert!(error.contains(part), "{part:?} is not in {error}");
        }
    }
}

const WATCH: &str = r#"{"watch":1,"client":0,"stream":0,"invoked":10,"request":{"key":"a","start_revision":2},"messages":[{"at":25,"revision":3,"watch_id":0,"created":true}],"end":"running"}"#;

#[test]
fn a_byte_order_mark_and_empty_lines_are_ignored() {
    let saved = format!("\u{feff}{HEADER}\n{PUT}\n \n\n").replace('\n', "\r\n");
    let plain = format!("{HEADER}{PUT}\n");
    assert_eq!(History::read(saved.as_bytes()).unwrap(), History::read(plain.as_bytes()).unwrap());
}

#[test]
fn utf_16_is_read_in_pieces_of_any_size() {
    let plain = format!("{HEADER}{}\n", PUT.replace("\"x\"", "\"\u{e9}\u{1f600}\""));
    let text = format!("\u{feff}{plain}");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for capacity in [1, 3, 8192] {
        let input = std::io::BufReader::with_capacity(capacity, &utf16[..]);
        assert_eq!(History::read(input).unwrap(), History::read(plain.as_bytes()).unwrap());
    }
}

#[test]
fn malformed_bytes_are_an_error_that_names_their_line() {
    for rest in [&b"{\"op\":\xff}\n"[..], b"\xc3"] {
        let text = [HEADER.as_bytes(), PUT.as_bytes(), b"\n", rest].concat();
        let error = History::read(&text[..]).unwrap_err().to_string();
        assert!(error.starts_with("line 3: ") && error.contains("not valid UTF-8"), "{error}");
    }
}

#[test]
fn fields_that_are_zero_or_false_may_be_left_out() {
    let call = |name: &str, request: &str, response: &str| {
        format!(
            r#"{{"op":1,"client":0,"invoked":1,"returned":2,"request":{{"{name}":{request}}},"outcome":{{"ok":{{"{name}":{{"revision":2{response}}}}}}}}}"#
        )
    };
    let delete = r#"},{"at":26,"revision":3,"events":[{"kind":"delete","kv":{"key":"a","mod_revision":3,"create_revision":0,"version":0}}]}]"#;
    let zeros = [
        r#","value":"""#,
        r#""key":"","#,
        r#""revision":0,"#,
        r#","count":0"#,
        r#","deleted":0"#,
        r#","succeeded":false"#,
        r#","ttl":0"#,
        r#","granted_ttl":0"#,
        r#","watch_id":0"#,
        r#","create_revision":0,"version":0"#,
    ];
    for line in [
        call("put", r#"{"key":"a","value":""}"#, ""),
        call("range", r#"{"key":"a"}"#, r#","count":0"#),
        call("delete_range", r#"{"key":"a"}"#, r#","deleted":0"#),
        call("put", r#"{"key":"","value":"v"}"#, ""),
        call("range", r#"{"key":"","range_end":"b"}"#, ""),
        call("delete_range", r#"{"key":"","range_end":"b"}"#, ""),
        call("compact", r#"{"revision":0,"physical":true}"#, ""),
        call("lease_grant", r#"{"lease":1,"ttl":0}"#, r#","lease":1,"ttl":2"#),
        WATCH.replace(r#""key":"a""#, r#""key":"""#),
        call("txn", "{}", r#","succeeded":false"#),
        call("lease_keep_alive", r#"{"lease":1}"#, r#","ttl":0"#),
        call("lease_time_to_live", r#"{"lease":1}"#, r#","ttl":0,"granted_ttl":0"#),
        WATCH.replace("}]", delete),
    ] {
        let short = zeros.iter().fold(line.clone(), |line, zero| line.replace(zero, ""));
        assert_ne!(short, line);
        let read = |line: &str| History::read(format!("{HEADER}{line}").as_bytes()).unwrap();
        assert_eq!(read(&short), read(&line));
    }
}

#[test]
fn histories_of_the_first_version_are_read() {
    let text = format!("{}{PUT}\n", HEADER.replace('2', "1"));
    let history = History::read(text.as_bytes()).unwrap();
    assert_eq!(history, History::read(format!("{HEADER}{PUT}\n").as_bytes()).unwrap());
}

#[test]
fn errors_in_other_records_report_the_line_and_what_was_expected() {
    let fact = |fact: &str| fact.to_owned();
    for (line, parts) in [
        (WATCH.replace("\"running\"", "\"walking\""), &["not a watch", "`walking`"][..]),
        (WATCH.replace("\"stream\":0,", ""), &["not a watch", "missing field `stream`"]),
        (
            WATCH.replace("\"at\":25", "\"at\":9"),
            &["watch 1 has timestamp 9", "after timestamp 10"],
        ),
        (WATCH.replace("\"key\":\"a\"", "\"key\":1"), &["not a watch", "expected a line like"]),
        (format!("{WATCH}\n{WATCH}"), &["duplicate watch 1;"]),
        (fact(r#"{"lease_end":{"lease":0,"at":1}}"#), &["not a lease removal", "nonzero"]),
        (fact(r#"{"healthy":{"from":5,"until":4}}"#), &["at least 5"]),
        (fact(r#"{"healthy":{"from":5}}"#), &["not a healthy interval", "`until`"]),
        (fact(r#"{"revealed":{"revision":2}}"#), &["not a revision record", "`events`"]),
        (
            fact(
                r#"{"revealed":{"revision":2,"events":[{"kind":"put","kv":{"key":"a","create_revision":3,"mod_revision":3,"version":1}}]}}"#,
            ),
            &["has an event of revision 3", "must be 2"],
        ),
        (
            format!("{0}\n{0}", r#"{"revealed":{"revision":2,"events":[]}}"#),
            &["duplicate record for revision 2"],
        ),
        (
            PUT.replace(
                r#"{"put":{"key":"a","value":"x"}}"#,
                r#"{"txn":{"compare":[{"key":"a","result":"equal","target":{"colour":1}}]}}"#,
            ),
            &["unknown variant `colour`"],
        ),
    ] {
        let error = error(&line);
        let expected = 2 + line.matches('\n').count();
        assert!(error.starts_with(&format!("line {expected}: ")), "{error}");
        for part in parts {
            assert!(error.contains(part), "{part:?} is not in {error}");
        }
    }
}

#[test]
fn field_order_does_not_matter() {
    let moved = WATCH.replace("\"watch\":1,", "").replace(",\"end\"", ",\"watch\":1,\"end\"");
    let read = |line: &str| History::read(format!("{HEADER}{line}\n").as_bytes()).unwrap();
    assert_eq!(read(&moved), read(WATCH));
    let moved = PUT.replace("\"op\":1,", "").replace(",\"outcome\"", ",\"op\":1,\"outcome\"");
    assert_eq!(read(&moved), read(PUT));
}

#[test]
fn a_read_at_revision_zero_is_malformed() {
    let line = r#"{"op":1,"client":0,"invoked":1,"request":{"range":{"key":"a","revision":0}},"outcome":{"unknown":"cut"}}"#;
    assert!(error(line).contains("must be at least 1, or omitted"), "{}", error(line));
}

#[test]
fn invalid_headers_are_rejected() {
    for (text, part) in [
        ("", "the input is empty"),
        ("{}\n", "missing field `format`"),
        ("{\"format\":\"other\",\"version\":1}\n", "the format is \"other\""),
        ("{\"format\":\"quorate-history\",\"version\":3}\n", "format version 3"),
    ] {
        let error = History::read(text.as_bytes()).unwrap_err();
        assert_eq!(error.line, 1);
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[test]
fn a_line_over_the_limit_stops_the_reader() {
    let text = format!("{HEADER}{}\n{PUT}\n", "x".repeat(1000));
    let mut reader = Reader::with_line_limit(text.as_bytes(), 999).unwrap();
    let error = reader.next().unwrap().unwrap_err();
    assert!(matches!(error.problem, Problem::TooLong(999)), "{error}");
    assert!(reader.next().is_none());
    let mut exact = Reader::with_line_limit(text.as_bytes(), 1000).unwrap();
    assert!(matches!(
        exact.next().unwrap().unwrap_err().problem,
        Problem::NoRecord(Kind::Operation, _)
    ));
}

#[test]
fn histories_made_in_memory_are_checked_too() {
    let read = History::read(format!("{HEADER}{PUT}").as_bytes()).unwrap();
    let operation = read.operations()[0].clone();
    let twice = History::new(vec![operation.clone(), operation]).unwrap_err();
    assert_eq!(twice, (1, Malformed::NumberUsedTwice(OpNumber(1))));
}

#[test]
fn ranges_follow_the_convention_of_the_wire() {
    let inside = |key: &str, end: &str, it: &str| {
        KeyRange::new(key.as_bytes(), end.as_bytes()).contains(it.as_bytes())
    };
    assert!(inside("a", "", "a") && !inside("a", "", "aa"));
    assert!(inside("a", "\0", "zz") && !inside("b", "\0", "a"));
    assert!(inside("\0", "\0", "a"));
    assert!(inside("a", "c", "bz") && !inside("a", "c", "c") && !inside("c", "a", "b"));
}

#[test]
fn a_watch_is_canceled_only_on_request_or_with_a_reason() {
    let violation = |more: &str, end: &str| {
        let last = format!(r#"}},{{"at":30,"revision":3,"canceled":true{more}}}]"#);
        let line = WATCH.replace("}]", &last).replace(r#""running""#, end);
        let history = History::read(format!("{HEADER}{line}").as_bytes()).unwrap();
        quorate_checks::watch::check(&history).err().map(|fault| fault.guarantee.name())
    };
    assert_eq!(violation("", r#"{"canceled":{}}"#), Some("cancel"));
    assert_eq!(violation(r#","cancel_reason":"no leader""#, r#"{"canceled":{}}"#), None);
    assert_eq!(violation(r#","compact_revision":0"#, r#"{"canceled":{"asked":26}}"#), None);
}

/// A stored history, with records of several kinds.
const HISTORY: &str = r#"{"format":"quorate-history","version":2}
{"op":1,"client":1,"endpoint":"n1","invoked":10,"returned":20,"request":{"lease_grant":{"ttl":5,"lease":7}},"outcome":{"ok":{"lease_grant":{"revision":1,"lease":7,"ttl":5}}}}
{"op":2,"client":1,"invoked":30,"returned":40,"request":{"put":{"key":"a","value":"x","lease":7}},"outcome":{"ok":{"put":{"revision":2}}}}
{"op":3,"client":2,"invoked":50,"returned":60,"request":{"range":{"key":"a"}},"outcome":{"ok":{"range":{"revision":2,"kvs":[{"key":"a","value":"x","create_revision":2,"mod_revision":2,"version":1,"lease":7}],"count":1}}}}
{"op":4,"client":2,"invoked":70,"request":{"delete_range":{"key":"b"}},"outcome":{"unknown":"timeout"}}
{"op":5,"client":3,"invoked":80,"returned":90,"request":{"lease_revoke":{"lease":9}},"outcome":{"refused":{"code":"NotFound","message":"etcdserver: requested lease not found"}}}
{"watch":1,"client":4,"stream":0,"invoked":5,"request":{"key":"a"},"messages":[{"at":8,"revision":1,"watch_id":0,"created":true},{"at":45,"revision":2,"watch_id":0,"events":[{"kind":"put","kv":{"key":"a","value":"x","create_revision":2,"mod_revision":2,"version":1,"lease":7}}]}],"end":"running"}
{"lease_end":{"lease":7,"at":6000000,"revision":3}}
{"healthy":{"from":10,"until":7000000}}
{"revealed":{"revision":2,"events":[{"kind":"put","kv":{"key":"a","value":"x","create_revision":2,"mod_revision":2,"version":1,"lease":7}}]}}
"#;

#[test]
fn a_stored_history_is_checked_and_written_as_it_was_read() {
    let history = History::read(HISTORY.as_bytes()).unwrap();
    assert_eq!(String::from_utf8(history.write(Vec::new()).unwrap()).unwrap(), HISTORY);

    let report = quorate_checks::check(&history, Bounds::default()).unwrap();
    let Verdict::Linearizable(counters) = &report.order else { panic!("{report}") };
    assert_eq!((counters.operations, counters.unknown), (5, 1));
    assert_eq!((report.watches.events, report.leases.leases), (1, 1));
}
