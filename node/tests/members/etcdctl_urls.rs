//! Debian's etcdctl 3.4 with URLs as endpoints. Some of its commands send the whole URL as the
//! HTTP/2 authority.

use std::process::Command;

use crate::common::cluster::started;
use crate::common::etcd::is_installed;
use crate::common::wait;

/// Runs etcdctl, and returns its stdout, or its stderr on failure.
fn etcdctl(endpoints: &[&str], words: &[&str]) -> Result<String, String> {
    let mut command = Command::new("etcdctl");
    command.env("ETCDCTL_API", "3").args(["--endpoints", &endpoints.join(",")]).args(words);
    let output = command.output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).trim().to_owned();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn commands_that_send_a_url_for_a_host_work() {
    if !is_installed("commands_that_send_a_url_for_a_host_work") {
        return;
    }
    let members = started(&[]);
    let urls: Vec<&str> = members.iter().map(|member| member.client_url.as_str()).collect();
    assert_eq!(etcdctl(&urls, &["put", "key", "value"]).as_deref(), Ok("OK"));
    // The columns are URL, ID, version, size, is-leader, and so on.
    let status = |url: &str| {
        let line = etcdctl(&[url], &["endpoint", "status"]).unwrap();
        line.split(", ").map(str::to_owned).collect::<Vec<String>>()
    };
    let leads = |url: &str| status(url)[4] == "true";
    let leader = wait("a leader", || urls.iter().position(|url| leads(url)));
    let hashes = etcdctl(&urls, &["endpoint", "hashkv"]).unwrap();
    assert_eq!(hashes.lines().count(), 3, "{hashes}");
    let target = (leader + 1) % 3;
    let moved = etcdctl(&urls, &["move-leader", &status(urls[target])[1]]).unwrap();
    assert!(moved.starts_with("Leadership transferred from"), "{moved}");
    wait("the other one to lead", || leads(urls[target]).then_some(()));
}
