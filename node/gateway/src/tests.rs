//! Tests the JSON format against etcd's, and with malformed input.

use prost::Message as _;
use quorate_core::api::etcdserverpb::request_op::Request;
use quorate_core::api::etcdserverpb::response_op::Response;
use quorate_core::api::etcdserverpb::{
    MemberRemoveRequest, RangeRequest, RangeResponse, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse, WatchResponse,
};
use quorate_core::api::mvccpb::{Event, KeyValue};
use quorate_core::random::Random;
use quorate_fuzz::fuzz::Fuzz;

use crate::PREFIX;
use crate::decode::decode;
use crate::encode::Encoder;
use crate::requests::Scan;
use crate::schema::{Method, methods};

const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Transcodes response messages that arrive in chunks of `size` bytes.
fn to_json(path: &str, messages: &[Vec<u8>], size: usize) -> String {
    let frame = |message: &Vec<u8>| {
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        [&[0], &length[..], message].concat()
    };
    let stream: Vec<u8> = messages.iter().flat_map(frame).collect();
    let (mut encoder, mut text) = (Encoder::new(Method::at(path).unwrap()), Vec::new());
    for piece in stream.chunks(size) {
        encoder.push(piece.to_vec().into());
        let mut before = usize::MAX;
        while text.len() != std::mem::replace(&mut before, text.len()) {
            encoder.write(usize::MAX, &mut text);
        }
    }
    assert!(encoder.is_idle(), "in pieces of {size}");
    String::from_utf8(text).unwrap()
}

/// Parses a JSON request for the method at `path`.
fn read<M: prost::Message + Default>(path: &str, text: &str) -> Result<M, String> {
    let mut bytes = vec![0; PREFIX];
    let request = Method::at(path).unwrap().request;
    decode(text.as_bytes(), request, &mut bytes).map_err(|error| error.to_string())?;
    Ok(M::decode(&bytes[PREFIX..]).unwrap())
}

#[test]
fn responses_match_etcd_for_any_chunk_size() {
    let header = Some(ResponseHeader { cluster_id: u64::MAX, revision: 7, ..Default::default() });
    let kv = |key: &'static [u8]| KeyValue { key: key.into(), version: 1, ..Default::default() };
    let range = RangeResponse {
        header: Some(ResponseHeader { revision: 7, ..Default::default() }),
        kvs: vec![kv(b"foo"), kv(b"\xff")],
        more: true,
        count: 300,
    };
    let response = Some(Response::ResponseRange(range));
    let responses = vec![ResponseOp { response }, ResponseOp { response: None }];
    let txn = TxnResponse { header, succeeded: true, responses }.encode_to_vec();
    let expected = "{\"header\":{\"cluster_id\":\"18446744073709551615\",\"revision\":\"7\"},\
         \"succeeded\":true,\"responses\":[{\"response_range\":{\"header\":{\"revision\":\"7\"},\
         \"kvs\":[{\"key\":\"Zm9v\",\"version\":\"1\"},{\"key\":\"/w==\",\"version\":\"1\"}],\
         \"more\":true,\"count\":\"300\"}},{}]}";
    let deleted = Event { r#type: 1, kv: Some(kv(b"a")), prev_kv: None };
    let reason = "\"é\n".to_owned();
    let events =
        WatchResponse { events: vec![deleted], cancel_reason: reason, ..Default::default() };
    let lines = "{\"result\":{}}\n{\"result\":{\"cancel_reason\":\"\\\"é\\n\",\
         \"events\":[{\"type\":\"DELETE\",\"kv\":{\"key\":\"YQ==\",\"version\":\"1\"}}]}}\n";
    for size in 1..txn.len() + PREFIX {
        assert_eq!(to_json(TXN, std::slice::from_ref(&txn), size), expected);
        assert_eq!(to_json(WATCH, &[Vec::new(), events.encode_to_vec()], size), lines);
    }
}

#[test]
fn requests_are_read_as_etcd_reads_them() {
    let range = |key: &'static [u8]| RangeRequest { key: key.into(), ..Default::default() };
    let expected =
        RangeRequest { limit: 100, sort_order: 2, serializable: true, ..range(b"\xfb\xff") };
    for text in [
        r#"{"key":"+/8=","limit":"100","sort_order":"DESCEND","serializable":true}"#,
        r#" {"sortOrder":2,"limit":1e2,"key":"-_8","serializable":true,"min_mod_revision":null}"#,
        r#"{"key":"+/\n8","limit":"100.0","sort_order":2,"unknown":[{"a":{}}],"serializable":true}"#,
    ] {
        assert_eq!(read(RANGE, text).as_ref(), Ok(&expected), "{text}");
    }
    assert_eq!(read(RANGE, r#"{"key":"YQ","sort_order":"FOO","limit":0}"#), Ok(range(b"a")));
    for (text, expected_error) in [
        (
            r#"{"key":5}"#,
            "invalid value for field key, which is bytes in base64: 5 at line 1 column 8",
        ),
        (r#"{"key":"!!"}"#, "which is bytes in base64: \"!!\""),
        (r#"{"limit":1.5}"#, "invalid value for field limit, which is an integer: 1.5"),
        (r#"{"limit":"9223372036854775808"}"#, "an integer: \"9223372036854775808\""),
        (r#"{"limit":" 1"}"#, "an integer: \" 1\""),
        (r#"{"serializable":"true"}"#, "which is true or false: \"true\""),
        (r#"{"range_end":"","rangeEnd":""}"#, "duplicate field \"range_end\""),
        (r#"{"key":"YQ""#, "EOF while parsing an object at line 1 column 11"),
        (r#"[]"#, "expected an object"),
    ] {
        let error = read::<RangeRequest>(RANGE, text).unwrap_err();
        assert!(error.contains(expected_error), "{text}: {error}");
    }
    let two = r#"{"success":[{"request_put":{},"request_range":{}}]}"#;
    let error = read::<TxnRequest>(TXN, two).unwrap_err();
    assert!(
        error.contains("another field of oneof etcdserverpb.RequestOp.request is already set"),
        "{error}"
    );
    let list = read::<TxnRequest>(TXN, r#"{"success":[null]}"#).unwrap_err();
    assert!(list.contains("field success"), "{list}");
}

#[test]
fn an_integer_is_exact_or_an_error() {
    const ID: i64 = 7_587_869_753_155_676_423;
    for (number, expected) in [
        ("7587869753155676423.0", Some(ID)),
        ("7.587869753155676423e18", Some(ID)),
        ("-758786975315567642300E-2", Some(-ID)),
        ("0.007587869753155676423e+21", Some(ID)),
        ("758786975315567642e1", Some(ID - 3)),
        ("9223372036854775807.000000000000000000000000000000", Some(i64::MAX)),
        ("-9223372036854775808.0", Some(i64::MIN)),
        ("-0", Some(0)),
        ("0e999", Some(0)),
        ("0.0e-999", Some(0)),
        ("7587869753155676423.5", None),
        ("1.00000000000000000001", None),
        ("9223372036854775808.0", None),
        ("-9223372036854775809", None),
        ("1e-999", None),
        ("1e999", None),
        ("1e99999999999999999999", None),
        ("01", None),
        ("+1", None),
        ("1.", None),
        ("true", None),
        ("[1]", None),
        ("", None),
    ] {
        for text in [format!(r#"{{"limit": {number} }}"#), format!(r#"{{"limit":"{number}"}}"#)] {
            let limit = read::<RangeRequest>(RANGE, &text).map(|range| range.limit);
            assert_eq!(limit.ok(), expected, "{text}");
        }
    }
    let unsigned = read("/etcdserverpb.Cluster/MemberRemove", r#"{"ID":18446744073709551615.0}"#);
    assert_eq!(unsigned, Ok(MemberRemoveRequest { id: u64::MAX }));
    read::<RangeRequest>(RANGE, r#"{"sort_order":1.00000000000000000001}"#).unwrap_err();
    let long = format!(r#"{{"limit":{}}}"#, "9".repeat(10_000));
    assert!(read::<RangeRequest>(RANGE, &long).unwrap_err().len() < 200);
}

const TEXT: &str = r#"{"compare":[{"target":"VERSION","key":"Zm9v","version":"4"}],
    "success":[{"requestPut":{"key":"Zm9v","value":"YmFy","lease":-1}},{"requestTxn":{"failure":
    [{"request_delete_range":{"key":"AA==","range_end":"AA==","prev_kv":true}}]}}],"x":[1.5e3,"\u00e9"]}"#;

#[test]
fn malformed_json_yields_bounded_message_or_error() {
    let (mut random, mut valid) = (Random::new(16), 0);
    let words =
        ["{", "}", "[", "]", ":", ",", "\"", "null", "-1", "1e999", "\\", "\"key\":", "\u{7f}"];
    for _ in 0..20_000 {
        let mut text = TEXT.as_bytes().to_vec();
        for _ in 0..=random.below(4) {
            let below = |random: &mut Random, bound: usize| random.below(bound as u64) as usize;
            let from = below(&mut random, text.len());
            let to = from + below(&mut random, (text.len() - from).min(9));
            match random.below(3) {
                0 => drop(text.drain(from..to)),
                1 => text[from] = below(&mut random, 256) as u8,
                _ => {
                    let word = words[below(&mut random, words.len())];
                    text.splice(from..to, word.bytes());
                }
            }
        }
        let mut bytes = Vec::new();
        let result = decode(&text, Method::at(TXN).unwrap().request, &mut bytes);
        assert!(bytes.len() <= 4 * text.len(), "the message exceeds four times its JSON");
        if result.is_ok() {
            valid += 1;
            TxnRequest::decode(&bytes[..]).unwrap();
        }
    }
    assert!((100..19_000).contains(&valid), "{valid} of them were good");
}

#[test]
fn only_excessive_nesting_is_rejected() {
    let nested = |depth| {
        let (begin, end) = (r#"{"success":[{"request_txn":"#, "}]}");
        format!("{}{{}}{}", begin.repeat(depth), end.repeat(depth))
    };
    let mut txn = read::<TxnRequest>(TXN, &nested(42)).unwrap();
    for _ in 0..42 {
        let Some(Request::RequestTxn(inner)) = txn.success.remove(0).request else { panic!() };
        txn = inner;
    }
    let error = read::<TxnRequest>(TXN, &nested(100_000)).unwrap_err();
    assert!(error.contains("recursion limit exceeded"), "{error}");
}

/// The first byte selects the method.
#[test]
fn fuzz_json() {
    let all: Vec<&Method> = methods().collect();
    let index_of = |path: &str| all.iter().position(|method| method.path == path).unwrap() as u8;
    let range = r#"{"key":"+/8=","limit":"100","sort_order":"DESCEND","serializable":true}"#;
    let watch = r#" {"create_request":{"key":"Zm9v","filters":["NOPUT",1]}} {"cancel_request":{}}"#;
    let seeds = [(TXN, TEXT), (RANGE, range), (WATCH, watch)]
        .map(|(path, text)| [&[index_of(path)], text.as_bytes()].concat());
    let names = all.iter().flat_map(|method| method.request.fields).map(|field| field.name);
    let words = ["null", "1e999", "-1", "\\u00e9", "\":", "[", "]", "{", "}"];
    Fuzz::new("json").seeds(seeds).words(names.chain(words)).run(|input| {
        let Some((method, text)) = input.split_first() else { return };
        let method = all[usize::from(*method) % all.len()];
        if let Some(end) = Scan::default().end(text) {
            assert!(end <= text.len());
        }
        let mut bytes = Vec::new();
        let result = decode(text, method.request, &mut bytes);
        assert!(bytes.len() <= 4 * text.len(), "the message exceeds four times its JSON");
        if result.is_ok() && method.path == TXN {
            TxnRequest::decode(&bytes[..]).unwrap();
        }
    });
}
