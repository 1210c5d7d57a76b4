//! `/ui`, over HTTP and in a browser. The browser is found as `chromium`, or in `CHROMIUM`.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::cluster::start_all;
use crate::common::{Server, wait};

/// One tab, driven through the DevTools protocol.
struct Browser {
    process: Child,
    responses: BufReader<ChildStdout>,
    session: Value,
    _profile: TempDir,
}

impl Browser {
    fn open(url: &str) -> Self {
        const FLAGS: &str = "--headless --disable-gpu --disable-quic --no-first-run --disable-sync \
            --disable-background-networking --disable-component-update --remote-debugging-pipe";
        let profile = tempfile::tempdir().unwrap();
        let mut process = Command::new("sh")
            .args(["-c", r#"exec "${CHROMIUM:-chromium}" "$@" 3<&0 4>&1 >/dev/null 2>&1"#, "sh"])
            .args(FLAGS.split(' '))
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .args(rustix::process::geteuid().is_root().then_some("--no-sandbox"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let responses = BufReader::new(process.stdout.take().unwrap());
        let mut browser = Self { process, responses, session: json!(""), _profile: profile };
        let mut target = browser.call("Target.createTarget", json!({ "url": url }));
        target["flatten"] = true.into();
        browser.session = browser.call("Target.attachToTarget", target)["sessionId"].take();
        browser
    }

    fn call(&mut self, method: &str, params: Value) -> Value {
        let mut request = json!({ "id": 1, "method": method, "sessionId": self.session });
        request["params"] = params;
        write!(self.process.stdin.as_ref().unwrap(), "{request}\0").unwrap();
        let messages = (&mut self.responses).split(0);
        let mut messages =
            messages.map(|it| serde_json::from_slice::<Value>(&it.unwrap()).unwrap());
        messages.find(|it| it["id"] == 1).expect("Chromium is running")["result"].take()
    }

    fn wait_until(&mut self, expression: &str) {
        wait(expression, || {
            let response = self.call("Runtime.evaluate", json!({ "expression": expression }));
            (response["result"]["value"] == true).then_some(())
        });
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn the_page_is_read_only_and_needs_no_quorum() {
    let mut member = Server::cluster(3).remove(0);
    member.start();
    let (code, page) = wait("the page", || member.try_get("/ui").ok());
    assert!(code == 200 && page.starts_with("<!doctype html>") && !page.contains("://"));
    assert!(member.get("/ui/status").1.contains(r#""status":"unknown""#));
    assert_eq!((member.post("/ui/status", "{}").0, member.get("/ui/").0), (405, 302));
}

#[test]
#[ignore = "needs Chromium"]
fn a_browser_follows_a_failure() {
    const NAME: &str = "<b>m2</b>";
    let rename = |member: Server| {
        let flags = Vec::from_iter(
            member
                .bootstrap_flags()
                .filter(|it| !it.starts_with("--data-dir"))
                .map(|it| it.replace("m2", NAME)),
        );
        flags.iter().fold(member, |member, flag| member.with_instead(flag))
    };
    let mut members = Vec::from_iter(Server::cluster(3).into_iter().map(rename));
    start_all(&mut members);
    let mut browser = Browser::open(&format!("{}/ui/", members[0].client_url));
    browser.wait_until("summary.textContent.includes('tolerates 1') && members.rows.length == 3");
    browser.wait_until("graph.querySelectorAll('line.up').length == 3");
    browser.wait_until("charts.querySelectorAll('path[d*=L]').length == 4");
    members[2].kill();
    browser.wait_until(&format!(
        "problems.textContent.includes('{NAME} is unreachable from m0 and m1')"
    ));
    browser.wait_until(
        "graph.querySelectorAll('line.down').length == 2 && !document.querySelector('b')",
    );
    members[1].kill();
    browser.wait_until(
        "state.textContent == 'This member cannot serve writes' && banner.className == 'unavailable' \
         && [...members.rows].map(it => it.className).sort().join() == 'down,unknown,unknown'",
    );
    members[0].kill();
    browser.wait_until("state.textContent == 'Unknown' && details.className == 'stale'");
    // A long timeout keeps the election in view.
    let mut members =
        Vec::from_iter(members.into_iter().map(|it| it.with("--election-timeout=4000")));
    members[..2].iter_mut().for_each(Server::start);
    browser.wait_until("state.textContent == 'Electing a leader'");
    browser.wait_until("state.textContent == 'Degraded' && details.className == ''");
    browser.wait_until(
        "[...charts.querySelectorAll('h2')].every(it => /this member|whole cluster/.test(it.textContent))",
    );
    browser.wait_until(
        "charts.querySelectorAll('strong')[2].textContent == members.rows[1].cells[7].textContent",
    );
    let phone = json!({ "width": 360, "height": 700, "deviceScaleFactor": 2, "mobile": true });
    browser.call("Emulation.setDeviceMetricsOverride", phone);
    browser.wait_until("graph.getScreenCTM().a > 0.99");
    browser.wait_until(
        "(table.scrollLeft = 300, table.scrollLeft == 300 \
         && members.rows[0].cells[0].getBoundingClientRect().left >= 0)",
    );
    browser.wait_until(
        "performance.getEntriesByType('resource').every(it => it.name == origin + '/ui/status')",
    );
}
