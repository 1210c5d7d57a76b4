//! Runs every command of the operator guides in [`PAGES`], in order, on one cluster.
//!
//! ```text
//!   ```console     $ command   is run, and must succeed; its output is only an example
//!   ```sh          affects the whole machine, and is not run
//! ```
//! Ports and revisions are substituted. [`BEFORE`] has the steps that a reader performs between
//! commands.

use std::fs;
use std::process::Command;

use crate::common::etcd::is_installed;
use crate::common::ports::free_port;
use crate::common::{quorate, run_to_exit};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");
const PAGES: [&str; 4] = ["operations.md", "membership.md", "backup.md", "migration.md"];

/// Pairs of a substring, and a script to run before the first command that contains it.
const BEFORE: [(&str, &str); 4] = [
    ("endpoint health", "until quorate ctl endpoint health; do sleep 0.2; done"),
    ("utl snapshot save --data-dir m1", "kill $(jobs -p); wait"),
    (
        "utl migrate --data-dir default.etcd",
        "etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
         --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 \
         --initial-cluster default=http://127.0.0.1:2380 2>etcd.log & \
         until ETCDCTL_API=3 ETCDCTL_ENDPOINTS=127.0.0.1:2379 etcdctl put k v; do sleep 0.2; done; \
         kill $!; wait",
    ),
    ("ctl compaction --physical 1234", "quorate ctl put k v; quorate ctl put k w"),
];

/// Extracts the commands of a guide, and joins their continuation lines.
fn commands(page: &str) -> Vec<String> {
    let mut commands: Vec<String> = Vec::new();
    let (mut inside, mut is_continued) = (false, false);
    for line in page.lines() {
        if line.starts_with("```") {
            inside = line == "```console";
        } else if let Some(command) = line.strip_prefix("$ ").filter(|_| inside) {
            commands.push(command.to_owned());
        } else if inside && is_continued {
            commands.last_mut().unwrap().push_str(line);
        }
        is_continued = inside && line.ends_with('\\');
        if is_continued {
            commands.last_mut().unwrap().pop();
        }
    }
    commands
}

#[test]
fn every_command_in_the_operations_guide_works() {
    if !is_installed("every_command_in_the_operations_guide_works") {
        return;
    }
    let pages = PAGES.map(|page| fs::read_to_string(format!("{DOCS}/{page}")).unwrap());
    let commands = commands(&pages.concat());
    assert!(commands.len() > 15, "{commands:?}");
    let mut script =
        String::from("set -eu\ntrap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT\n");
    let mut before = BEFORE.to_vec();
    for command in commands {
        if let Some(index) = before.iter().position(|(words, _)| command.contains(words)) {
            script.push_str(before.remove(index).1);
            script.push('\n');
        }
        script.push_str(&format!("echo '--- {}'\n{command}\n", command.replace('\'', "'\\''")));
    }
    assert_eq!(before, [], "the page has no such command any more");
    script = script.replace(" 1234", " 3");
    // Use placeholders first, since a free port may contain another port's digits.
    let ports = [2379, 2380, 2389, 2390, 2399, 2400, 2409, 2410];
    for (n, port) in ports.iter().enumerate() {
        script = script.replace(&port.to_string(), &format!("<{n}>"));
    }
    for n in 0..ports.len() {
        script = script.replace(&format!("<{n}>"), &free_port().to_string());
    }
    let directory = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(quorate().get_program(), directory.path().join("quorate")).unwrap();
    let path = std::env::var("PATH").unwrap();
    let mut shell = Command::new("timeout");
    shell.args(["--signal=INT", "120", "bash", "-c", &script]).current_dir(&directory);
    shell.env("PATH", format!("{}:{path}", directory.path().display()));
    let (code, text) = run_to_exit(shell);
    assert_eq!(code, Some(0), "{text}");
}
