//! One session of commands, run by `etcdctl` and by `quorate ctl`, on etcd and on Quorate.
//!
//! ```text
//!              etcdctl    quorate ctl
//!   etcd          A            B          each on a fresh server
//!   Quorate       C            D          A = B = C = D after masking
//! ```
//!
//! Servers that start empty respond identically to the same commands, including revisions. Ports,
//! IDs and durations necessarily differ, and are masked.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::etcd::{self, Etcd};
use super::front::ProxyProcess;
use super::proxy::Proxy;
use super::{SOON, Server};

/// How long to wait for unexpected output.
const QUIET_PERIOD: Duration = Duration::from_millis(200);

/// A running server of either kind.
enum AnyServer {
    Etcd(Etcd),
    Quorate(Server),
}

/// A client command, a server, and the transcript so far.
pub(crate) struct Session {
    program: &'static [&'static str],
    server: AnyServer,
    /// The gRPC proxy in front of the server, if any.
    grpc_proxy: Option<ProxyProcess>,
    transcript: Vec<(String, String)>,
}

/// Runs a session with both clients on both servers, and compares the transcripts step by step.
pub(crate) fn compare(name: &str, session: fn(&mut Session)) {
    compare_runs(name, &[&["etcdctl"], &QUORATE], &[false, true], false, session);
}

/// Like `compare`, with each server behind its own implementation of the gRPC proxy.
pub(crate) fn compare_behind_proxies(name: &str, session: fn(&mut Session)) {
    compare_runs(name, &[&["etcdctl"], &QUORATE], &[false, true], true, session);
}

/// Like `compare` with only `quorate ctl`, for features that the installed etcdctl lacks.
pub(crate) fn compare_servers(name: &str, session: fn(&mut Session)) {
    compare_runs(name, &[&QUORATE], &[false, true], false, session);
}

const QUORATE: [&str; 2] = [env!("CARGO_BIN_EXE_quorate"), "ctl"];

fn compare_runs(
    name: &str,
    programs: &[&'static [&'static str]],
    servers: &[bool],
    has_proxy: bool,
    session: fn(&mut Session),
) {
    if !etcd::is_installed(name) {
        return;
    }
    let mut runs = Vec::new();
    for is_quorate in servers.iter().copied() {
        for program in programs.iter().copied() {
            let title = format!("{program:?} on {}", if is_quorate { "Quorate" } else { "etcd" });
            runs.push((
                title,
                std::thread::spawn(move || Session::run(program, (is_quorate, has_proxy), session)),
            ));
        }
    }
    let mut transcripts = runs.into_iter().map(|(title, run)| {
        (title, run.join().unwrap_or_else(|reason| std::panic::resume_unwind(reason)))
    });
    let (first_title, first) = transcripts.next().unwrap();
    for (title, transcript) in transcripts {
        assert_eq!(transcript.len(), first.len());
        for ((step, seen), (_, expected)) in transcript.iter().zip(&first) {
            assert_eq!(seen, expected, "{step}\nleft: {title}\nright: {first_title}");
        }
    }
}

impl Session {
    fn run(
        program: &'static [&'static str],
        (is_quorate, has_proxy): (bool, bool),
        session: fn(&mut Self),
    ) -> Vec<(String, String)> {
        let server = if is_quorate {
            let mut server = Server::single()
                .with(etcd::FAST_PROGRESS)
                .with("--bcrypt-cost=4")
                .with(etcd::QUOTA);
            server.run();
            AnyServer::Quorate(server)
        } else {
            AnyServer::Etcd(Etcd::run())
        };
        let mut run = Self { program, server, grpc_proxy: None, transcript: Vec::new() };
        if has_proxy {
            let start = if is_quorate { ProxyProcess::start } else { ProxyProcess::start_etcd };
            run.grpc_proxy = Some(start("grpc-proxy", &[run.endpoint()], &[]));
        }
        session(&mut run);
        run.transcript
    }

    /// Starts a session of `quorate ctl` on this etcd, without a comparison.
    pub(crate) fn on(etcd: Etcd) -> Self {
        let (program, server) = (&QUORATE, AnyServer::Etcd(etcd));
        Self { program, server, grpc_proxy: None, transcript: Vec::new() }
    }

    fn endpoint(&self) -> &str {
        if let Some(front) = &self.grpc_proxy {
            return &front.address;
        }
        match &self.server {
            AnyServer::Etcd(etcd) => &etcd.endpoint,
            AnyServer::Quorate(server) => server.client_url.strip_prefix("http://").unwrap(),
        }
    }

    /// Returns the number of recorded steps.
    pub(crate) fn steps(&self) -> usize {
        self.transcript.len()
    }

    /// Returns the output of the last recorded step.
    pub(crate) fn last(&self) -> &str {
        &self.transcript.last().unwrap().1
    }

    /// Runs a command that must succeed, and returns its stdout without recording it.
    pub(crate) fn query(&self, line: &str) -> String {
        let output = self.command(line).stdin(Stdio::null()).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns whether a command succeeds, without recording it.
    pub(crate) fn attempt(&self, line: &str, stdin: &str) -> bool {
        let mut child = self.command(line).spawn().unwrap();
        child.stdin.take().unwrap().write_all(stdin.as_bytes()).ok();
        child.wait_with_output().unwrap().status.success()
    }

    /// Records the server's state as `etcdctl` prints it, whichever client the session uses.
    pub(crate) fn state(&mut self, line: &str) {
        let program = std::mem::replace(&mut self.program, &["etcdctl"]);
        self.ctl(line);
        self.program = program;
    }

    /// Runs and records a command. Arguments are separated by spaces, and `''` is an empty one.
    pub(crate) fn ctl(&mut self, line: &str) -> String {
        self.typed(line, "")
    }

    /// Runs and records a command in every text format.
    pub(crate) fn formats(&mut self, line: &str) {
        for format in ["simple", "json", "fields", "table"] {
            self.ctl(&format!("{line} -w {format}"));
        }
    }

    /// Runs and records a command with the given stdin.
    pub(crate) fn typed(&mut self, line: &str, stdin: &str) -> String {
        self.with(line, &[], stdin)
    }

    /// Runs and records a command with environment variables and stdin.
    pub(crate) fn with(&mut self, line: &str, variables: &[(&str, &str)], stdin: &str) -> String {
        let mut command = self.command(line);
        let mut child = command.envs(variables.iter().copied()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(stdin.as_bytes()).ok();
        let output = child.wait_with_output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let step = format!("{line} {variables:?} < {stdin:?}");
        self.record(step, &output);
        stdout
    }

    /// Starts a long-running command.
    pub(crate) fn start(&mut self, line: &str) -> Stream {
        Stream::new(self.command(line).spawn().unwrap(), line)
    }

    /// Starts a long-running command that connects through `proxy`.
    pub(crate) fn start_behind(&mut self, proxy: &Proxy, line: &str) -> Stream {
        let mut command = self.command(line);
        Stream::new(command.env("ETCDCTL_ENDPOINTS", &proxy.address).spawn().unwrap(), line)
    }

    /// Starts a long-running `etcdctl`, whichever client the session uses.
    pub(crate) fn start_etcdctl(&mut self, line: &str) -> Stream {
        let program = std::mem::replace(&mut self.program, &["etcdctl"]);
        let stream = self.start(line);
        self.program = program;
        stream
    }

    /// Starts a TCP proxy to the server, whose connections can be dropped.
    pub(crate) fn proxy(&self) -> Proxy {
        Proxy::to(self.endpoint().to_owned())
    }

    /// Waits for `lines` lines and a quiet period, then kills the command and records its output.
    pub(crate) fn record_lines(&mut self, mut stream: Stream, lines: usize) {
        stream.wait_lines(lines);
        std::thread::sleep(QUIET_PERIOD);
        stream.child.kill().unwrap();
        self.record_exit(stream);
    }

    /// Like `record_exit`, but omits repeated lines, whose number depends on the machine's speed.
    pub(crate) fn record_periodic(&mut self, mut stream: Stream) {
        stream.output.extend(stream.lines.iter());
        let mut seen = HashSet::new();
        stream.output.retain(|line| seen.insert(line.clone()));
        self.record_exit(stream);
    }

    /// Waits for the command to exit, and records its output.
    pub(crate) fn record_exit(&mut self, mut stream: Stream) {
        drop(stream.stdin.take());
        let status = stream.child.wait().unwrap();
        stream.output.extend(stream.lines.iter());
        let mut stderr = Vec::new();
        stream.child.stderr.take().unwrap().read_to_end(&mut stderr).unwrap();
        let stdout = stream.output.concat().into_bytes();
        self.record(std::mem::take(&mut stream.title), &Output { status, stdout, stderr });
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.program[0]);
        command
            .args(&self.program[1..])
            .args(
                line.split(' ').filter(|word| !word.is_empty()).map(|word| word.replace("''", "")),
            )
            .env("ETCDCTL_API", "3")
            .env("ETCDCTL_ENDPOINTS", self.endpoint())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        // Authentication can exceed the default two seconds on a busy machine. Setting both the
        // flag and the variable is an error.
        if !line.contains("--dial-timeout") {
            command.env("ETCDCTL_DIAL_TIMEOUT", "30s");
        }
        command
    }

    fn record(&mut self, step: String, output: &Output) {
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        // The help text differs between clients, and etcdctl 3.4 prints it to stderr.
        let stdout = if stdout.starts_with("NAME:") { "" } else { &stdout };
        let prefixes = ["Error: ", "watch was ", "Invalid command", "command [", "Failed to "];
        let mut errors: Vec<_> = stderr
            .lines()
            .filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)))
            .collect();
        // 3.4 repeats the line of a usage error.
        errors.dedup();
        let seen = format!("{stdout}{}\n{:?}", errors.join("\n"), output.status.code());
        let seen = mask(&lease_keys_as_text(&as_3_6(&seen)));
        self.transcript.push((step, seen));
    }
}

/// A running command whose output is read line by line. It is killed on drop.
pub(crate) struct Stream {
    title: String,
    child: Child,
    stdin: Option<ChildStdin>,
    lines: Receiver<String>,
    output: Vec<String>,
}

impl Stream {
    /// Reads the stdout of `child`, which must be a pipe.
    pub(crate) fn new(mut child: Child, line: &str) -> Self {
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            let mut line = Vec::new();
            while stdout.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
                let text = String::from_utf8_lossy(&line).into_owned();
                if sender.send(text).is_err() {
                    break;
                }
                line.clear();
            }
        });
        let stdin = child.stdin.take();
        Self { title: line.to_owned(), child, stdin, lines, output: Vec::new() }
    }

    /// Types a line.
    pub(crate) fn type_line(&mut self, line: &str) {
        self.title.push_str(&format!(" < {line:?}"));
        let stdin = self.stdin.as_mut().unwrap();
        stdin.write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, name: &str) {
        super::send_signal(&self.child, name);
    }

    /// Waits for the command to exit, and returns its exit code and stderr, which must be a pipe.
    pub(crate) fn wait_for_exit(&mut self) -> (Option<i32>, String) {
        let status = self.child.wait().unwrap();
        let mut stderr = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
        (status.code(), stderr)
    }

    /// Returns the next `count` lines, including their newlines.
    pub(crate) fn next_lines(&mut self, count: usize) -> Vec<String> {
        let seen = self.output.len();
        self.wait_lines(seen + count);
        self.output[seen..].to_vec()
    }

    /// Returns the next line of a process that prints one every `interval`.
    pub(crate) fn next_periodic_line(&mut self, interval: Duration) -> String {
        let seen = self.output.len();
        self.output.extend(self.lines.recv_timeout(interval));
        self.wait_lines(seen + 1);
        self.output[seen].clone()
    }

    /// Returns whether the command has printed nothing by the end of a quiet period.
    pub(crate) fn is_silent(&mut self) -> bool {
        self.output.extend(self.lines.recv_timeout(QUIET_PERIOD));
        self.output.is_empty()
    }

    /// Waits until the command has printed `count` lines in total.
    pub(crate) fn wait_lines(&mut self, count: usize) {
        let deadline = Instant::now() + SOON;
        while self.output.len() < count {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(left) {
                Ok(line) => self.output.push(line),
                Err(reason) => self.fail(&reason.to_string()),
            }
        }
    }

    /// Panics with the output so far, including stderr if that is a pipe.
    fn fail(&mut self, reason: &str) -> ! {
        self.child.kill().ok();
        let mut stderr = String::new();
        if let Some(mut pipe) = self.child.stderr.take() {
            pipe.read_to_string(&mut stderr).ok();
        }
        panic!("{}: {reason} after {:?} and {stderr:?}", self.title, self.output);
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Normalizes the differences between the output of etcdctl 3.4 and 3.6.
fn as_3_6(text: &str) -> String {
    let mut parts = text.split(",\"hash_revision\":");
    let first = parts.next().unwrap_or_default().to_owned();
    let text = parts
        .fold(first, |text, part| text + part.trim_start_matches(|c: char| c.is_ascii_digit()));
    text.replace("\"ResponseRange\"", "\"response_range\"")
        .replace("\"ResponsePut\"", "\"response_put\"")
        .replace("\"ResponseDeleteRange\"", "\"response_delete_range\"")
        .replace("\"Revision\" : 0\n", "")
        .replace("Error: Error reading", "Error: error reading")
        .replace(
            "Delete with 'etcdctl del --prefix mi' first",
            "Delete with etcdctl del --prefix mi first",
        )
}

/// Decodes the base64 keys in JSON that end with a lease ID, such as lock keys, so that the ID can
/// be masked.
fn lease_keys_as_text(text: &str) -> String {
    let mark = "\"key\":\"";
    let mut parts = text.split(mark);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let (encoded, tail) = part.split_once('"').unwrap();
        let key = BASE64_STANDARD.decode(encoded).unwrap_or_default();
        let key = String::from_utf8_lossy(&key);
        let is_of_lease = key.rsplit_once('/').is_some_and(|(_, lease)| lease.len() >= 13);
        text + mark + if is_of_lease { &key } else { encoded } + "\"" + tail
    })
}

/// Masks decimal and hexadecimal IDs, ports, remaining TTLs and durations.
fn mask(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        let is_hex = |c: char| c.is_ascii_digit() || ('a'..='f').contains(&c);
        let is_duration = out.ends_with("\"took\":\"");
        let length =
            rest.find(|c| if is_duration { c == '"' } else { !is_hex(c) }).unwrap_or(rest.len());
        let (word, tail) = rest.split_at(length);
        let prefixes = ["remaining(", "\"ttl\":", "\"TTL\" : ", "127.0.0.1:"];
        let is_masked = prefixes.iter().any(|prefix| out.ends_with(prefix)) || is_duration;
        let is_id = length >= 13 && !word.starts_with("0000");
        out.push_str(if is_masked || is_id { "#" } else { word });
        let next = tail.chars().next().map_or(0, char::len_utf8);
        out.push_str(&tail[..next]);
        rest = &tail[next..];
    }
    out
}
