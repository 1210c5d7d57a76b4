//! Runs the playground in a real browser: clicks reach each lesson's goal, the checkers pass, and
//! the page displays the state of Figure 2 (`figure2.js`) and keeps the user's work (`work.js`). The same for the page of a failed run (`timeline.js`).
//!
//! ```text
//!   target/play/index.html + clicks.js --served on loopback--> headless Chromium --results--> here
//! ```
//! `make play ONCE=1` builds the page. The browser is found as `chromium`, or in `CHROMIUM`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use quorate_sim::plan::Plan;
use quorate_sim::report::page::page;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::{Engine, simulate, simulate_cluster};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(600);

/// A browser process that is killed on drop.
struct Browser(Child);

impl Drop for Browser {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs Chromium, and the page that `make play ONCE=1` builds"]
fn lessons_are_done_by_clicks() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), Into::into);
    let file = target.join("play/index.html");
    let page =
        fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    assert!(page.len() < 2_000_000, "{} bytes are too many to load", page.len());
    let script = format!(
        "<script>{}{}{}</script></body>",
        include_str!("figure2.js"),
        include_str!("work.js"),
        include_str!("clicks.js")
    );
    let results = results_of(&page.replace("</body>", &script));

    assert_eq!(results["error"], Value::Null);
    let sources: [(String, String); 4] =
        serde_json::from_value(results["sources"].clone()).expect("the handlers of RequestVote");
    for (location, code) in sources {
        let (path, line) = location.split_once(':').expect("path:line");
        let file = fs::read_to_string(root.join(path)).expect("the displayed file exists");
        let real = file.lines().skip(line.parse::<usize>().expect("a line number") - 1);
        let real = real.take(code.lines().count()).map(str::trim);
        assert!(code.ends_with('}') && real.eq(code.lines().map(str::trim)), "{location}: {code}");
    }
    let lessons = results["lessons"].as_object().expect("the lessons");
    assert_eq!(lessons.len(), 16);
    for (name, result) in lessons {
        let verdict = result["verdict"].as_str().unwrap_or_default();
        assert!(verdict.starts_with("All invariants held"), "{name}: {result}");
        let plan: Plan = result["plan"].as_str().expect("a plan").parse().expect("it can be read");
        let hash = simulate(plan, Engine::Raw, None, None).hash;
        assert_eq!(result["hash"], format!("{hash:016x}"), "{name}: the native run differs");
    }
    let found = results["bug"]["verdict"].as_str().unwrap_or_default();
    assert!(found.starts_with("Violation of linearizability"), "a planted bug: {found}");
    assert!(
        found.contains("a request (range k1, 14.") && !found.contains("operation 1"),
        "{found}"
    );
    assert_eq!(results["bug"]["badge"], "Planted bug: read-without-quorum ✕");
    assert!(results["bug"]["now"].as_f64().is_some_and(|now| now < 20e6), "the page stops at once");
    assert_eq!(results["undo"], 1);
    assert_eq!(results["link"], true);
    assert_eq!(results["numbers"], serde_json::json!([5, 5]), "requests, and their numbers");
}

#[test]
#[ignore = "needs Chromium"]
fn a_browser_opens_a_timeline_on_the_history_of_its_failure() {
    let text = "quorate plan 4; members 7; duration 8s; lock-clients 2; unfenced-writes on; \
                recovery-check off; fault 1 at 100ms for 1s crash leader; \
                fault 2 at 2s for 1s power-loss 1";
    let mut plan: Plan = text.replace(';', "\n").parse().expect("a plan");
    let mut pages = (1..200).map(|seed| {
        plan.settings.seed = seed;
        let recorder = Recorder::default();
        let outcome = simulate_cluster(plan.clone(), Engine::Raw, None, Some(recorder.reader()));
        page(&plan, "a test", &outcome, &recorder.take().events)
    });
    let page = pages.find(|page| page.contains(r#""members":[6]"#)).expect("n7 is accused");
    let script = format!("<script>{}</script></body>", include_str!("timeline.js"));
    assert_eq!(results_of(&page.replace("</body>", &script))["error"], Value::Null);
}

/// Opens the page in a browser, and waits for the results that it posts.
fn results_of(page: &str) -> Value {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let address = format!("http://{}", listener.local_addr().expect("it listens"));
    let profile = tempfile::tempdir().expect("a temporary directory");
    let _browser = Browser(start(&address, profile.path()));
    listener.set_nonblocking(true).expect("it is a socket");
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        let Ok((mut browser, _)) = listener.accept() else {
            thread::sleep(Duration::from_millis(20));
            continue;
        };
        browser.set_nonblocking(false).expect("it is a socket");
        let mut lines = BufReader::new(browser.try_clone().expect("it is open"));
        let (mut request, mut length) = (String::new(), 0);
        lines.read_line(&mut request).expect("a request line");
        loop {
            let mut line = String::new();
            if lines.read_line(&mut line).expect("a header") <= 2 {
                break;
            }
            if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().expect("a number");
            }
        }
        let mut body = vec![0; length];
        lines.read_exact(&mut body).expect("the whole body");
        let response = if request.starts_with("GET / ") { page } else { "" };
        let head =
            "HTTP/1.1 200 OK\r\nContent-Type: text/html; charset=utf-8\r\nConnection: close\r\n";
        // The browser may have closed the connection already.
        let _ = write!(browser, "{head}Content-Length: {}\r\n\r\n{response}", response.len());
        if request.starts_with("POST /results") {
            return serde_json::from_slice(&body).expect("the page sends JSON");
        }
    }
    panic!("no results within {TIMEOUT:?}");
}

fn start(address: &str, profile: &Path) -> Child {
    let mut browser = Command::new(env::var_os("CHROMIUM").unwrap_or_else(|| "chromium".into()));
    browser.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run"]);
    // A small laptop. The window includes a frame.
    browser.arg("--window-size=1366,737");
    browser.args([
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
    ]);
    browser.arg(format!("--user-data-dir={}", profile.display()));
    // Chromium does not start as root with its sandbox.
    if fs::metadata("/proc/self").is_ok_and(|it| std::os::unix::fs::MetadataExt::uid(&it) == 0) {
        browser.arg("--no-sandbox");
    }
    browser.arg(address).stdout(Stdio::null()).stderr(Stdio::null());
    browser.spawn().expect("Chromium can be started: apt-get install chromium")
}
