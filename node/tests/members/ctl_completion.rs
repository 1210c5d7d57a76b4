//! `completion`: checks the generated scripts, and runs the one for bash.

use std::process::Command;

use crate::common::{quorate, run_to_exit};

/// Loads a completion script, and completes the last of the remaining arguments as bash would.
const COMPLETE: &str = r#"
source "$1"; shift
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMPREPLY=()
called=$(complete -p "$1" | sed 's/.*-F \([^ ]*\).*/\1/')
"$called" "$1" "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
printf '%s\n' "${COMPREPLY[@]}"
"#;

/// Runs the binary under `name`, and returns its output.
fn script(name: &str, line: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let link = directory.path().join(name);
    std::os::unix::fs::symlink(quorate().get_program(), &link).unwrap();
    let (code, text) = run_to_exit({
        let mut command = Command::new(link);
        command.args(line.split(' '));
        command
    });
    assert_eq!(code, Some(0), "{text}");
    text
}

#[test]
fn bash_completes_commands_flags_and_values() {
    for (name, line, client) in [
        ("etcdctl", "completion bash", "etcdctl"),
        ("quorate", "ctl completion bash", "quorate ctl"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, script(name, line)).unwrap();
        let complete = |words: &str| {
            let mut bash = Command::new("bash");
            bash.args(["--norc", "-c", COMPLETE, "bash"]).arg(file.path());
            let (code, text) = run_to_exit({
                bash.args(client.split(' ')).args(words.split(' '));
                bash
            });
            assert_eq!(code, Some(0), "{words}: {text}");
            text.split_whitespace().map(str::to_owned).collect::<Vec<_>>()
        };
        for (words, expected) in [
            ("ele", &["elect"][..]),
            ("endpoint h", &["hashkv", "health"]),
            ("make-mirror --dest-p", &["--dest-password", "--dest-prefix"]),
            ("get --sort-by M", &["MODIFY"]),
            ("lock --write-o", &["--write-out"]),
            ("completion po", &["powershell"]),
            ("nonsense-", &[]),
        ] {
            assert_eq!(complete(words), expected, "{client} {words}");
        }
    }
}

#[test]
fn quorate_script_also_completes_utl_and_bench() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, script("quorate", "ctl completion bash")).unwrap();
    for (words, expected) in [
        ("ut", "utl\n"),
        ("utl mig", "migrate\n"),
        ("utl snapshot res", "restore\n"),
        ("utl snapshot restore --skip-h", "--skip-hash-check\n"),
        ("bench put --val", "--val-size\n"),
    ] {
        let mut bash = Command::new("bash");
        bash.args(["--norc", "-c", COMPLETE, "bash"]).arg(file.path());
        bash.arg("quorate").args(words.split(' '));
        assert_eq!(run_to_exit(bash), (Some(0), expected.to_owned()), "{words}");
    }
}

#[test]
fn supported_shells_get_a_script_and_others_an_error() {
    for (shell, sign) in [
        ("zsh", "#compdef etcdctl"),
        ("fish", "complete -c etcdctl"),
        ("powershell", "Register-ArgumentCompleter"),
    ] {
        let script = script("etcdctl", &format!("completion {shell}"));
        assert!(script.contains(sign) && script.contains("make-mirror"), "{shell}: {script}");
    }
    for (line, error) in [
        ("tcsh", "Error: invalid argument \"tcsh\" for \"etcdctl completion\"\n\n"),
        ("bash zsh", "Error: accepts 1 arg(s), received 2\n\n"),
    ] {
        let mut command = quorate();
        command.args(["ctl", "completion"]).args(line.split(' '));
        let (code, text) = run_to_exit(command);
        assert!(code == Some(1) && text.ends_with(error) && text.starts_with("NAME:"), "{text}");
    }
}
