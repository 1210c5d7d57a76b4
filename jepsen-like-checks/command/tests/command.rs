//! The command on the manual's example.
#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

use std::fs;
use std::path::Path;
use std::process::Command;

/// Returns the history in the manual, whose last operation reads an overwritten value.
fn example() -> &'static str {
    let manual = include_str!("../../../docs/checker.md");
    manual.split_once("<<'END'\n").unwrap().1.split_once("END\n").unwrap().0
}

/// Checks a history in a new directory. Returns the exit code, the output and the page.
fn check(name: &str, history: &str, args: &[&str]) -> (i32, String, Option<String>) {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("quorate-check").join(name);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("history.json"), history).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-check"));
    let output = command.current_dir(&directory).arg("history.json").args(args).output().unwrap();
    assert_eq!(fs::read_to_string(directory.join("history.json")).unwrap(), history);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let page = fs::read_to_string(directory.join("history.json.html")).ok();
    (output.status.code().unwrap(), text, page)
}

#[test]
fn a_violation_is_explained_and_drawn() {
    for args in [&[][..], &["--wgl"]] {
        let (code, text, page) = check("violation", example(), args);
        assert!(code == 1 && text.ends_with("page: history.json.html\n"), "{text}");
        assert!(text.contains("client 3 sent at 60 us"), "{text}");
        let page = page.unwrap();
        assert!(page.contains(r#""client 3"]"#) && page.contains(r#""ops":[4,2]"#));
    }
}

#[test]
fn a_valid_history_has_no_page() {
    let valid = example().trim_end().rsplit_once('\n').unwrap().0;
    let (code, text, page) = check("valid", valid, &[]);
    assert_eq!((code, page), (0, None), "{text}");
    assert!(!text.contains("not checked"), "{text}");
}

#[test]
fn a_valid_result_names_what_it_left_unchecked() {
    let history = r#"{"format":"quorate-history","version":2}
{"op":1,"client":1,"invoked":0,"returned":9,"request":{"lease_grant":{"ttl":5,"lease":7}},"outcome":{"ok":{"lease_grant":{"revision":1,"lease":7,"ttl":5}}}}
{"op":2,"client":1,"invoked":10,"returned":19,"request":{"txn":{}},"outcome":{"refused":{"code":"Unavailable","message":"busy"}}}
"#;
    let (code, text, _) = check("unchecked", history, &[]);
    assert!(code == 0 && text.contains("not checked: rejected transactions (1)"), "{text}");
    assert!(text.contains("not checked: late expiry of leases"), "{text}");
    let (code, text, _) = check("unchecked", history, &["--wgl"]);
    assert!(code == 0 && text.contains("not checked: the expiry times of leases (1)"), "{text}");
}

#[test]
fn bad_input_is_an_error_that_names_its_cause() {
    let (code, text, _) = check("malformed", &format!("{}{{", example()), &[]);
    assert!(code == 2 && text.contains("history.json: line 6"), "{text}");
    let (code, text, _) = check("replaced", example(), &["--html", "./history.json"]);
    assert!(code == 2 && text.contains("would replace the history"), "{text}");
}

#[test]
fn a_page_that_cannot_be_written_does_not_change_the_verdict() {
    let (code, text, _) = check("unwritable", example(), &["--html", "missing/page.html"]);
    assert!(code == 1 && text.contains("warning: missing/page.html"), "{text}");
}
