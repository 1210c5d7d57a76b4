//! Fuzzes the history reader. Any input must either fail with a line number or survive a round
//! trip.

use quorate_checks::history::History;
use quorate_fuzz::fuzz::Fuzz;

const HEADER: &str = r#"{"format":"quorate-history","version":2}"#;
const LINES: [&str; 6] = [
    r#"{"op":1,"client":0,"endpoint":"n1","invoked":10,"returned":25,"request":{"put":{"key":"a","value":"x"}},"outcome":{"ok":{"put":{"revision":2}}}}"#,
    r#"{"op":2,"client":1,"invoked":12,"request":{"delete_range":{"key":"a"}},"outcome":{"unknown":"timeout"}}"#,
    r#"{"op":3,"client":1,"invoked":30,"returned":40,"request":{"range":{"key":"a","range_end":"b"}},"outcome":{"ok":{"range":{"revision":2,"kvs":[{"key":"a","value":"x","create_revision":2,"mod_revision":2,"version":1}],"count":1}}}}"#,
    r#"{"watch":1,"client":1,"stream":0,"invoked":10,"request":{"key":"a","start_revision":2},"messages":[{"at":15,"revision":1,"watch_id":0,"created":true}],"end":"running"}"#,
    r#"{"lease_end":{"lease":7,"at":99,"revision":3}}"#,
    r#"{"op":4,"client":2,"invoked":1,"returned":2,"request":{"txn":{"compare":[],"success":[],"failure":[]}},"outcome":{"ok":{"txn":{"revision":1,"succeeded":true,"results":[]}}}}"#,
];

#[test]
fn fuzz_histories() {
    let seeds = LINES.iter().map(|line| format!("{HEADER}\n{line}\n"));
    let seeds = seeds.chain([format!("{HEADER}\n{}\n", LINES.join("\n"))]);
    let words = LINES.iter().flat_map(|line| line.split(['{', '}', '[', ']', ',']));
    Fuzz::new("histories").seeds(seeds).words(words.filter(|word| !word.is_empty())).run(|text| {
        match History::read(text) {
            Ok(history) => {
                let written = history.write(Vec::new()).unwrap();
                assert_eq!(History::read(&written[..]).unwrap(), history);
            }
            Err(error) => assert!(error.to_string().starts_with("line ")),
        }
    });
}
