//! A loopback DNS server that serves the given SRV records, and counts queries.
//!
//! ```text
//!   question "_etcd-server._tcp.example.test SRV"  -->  its records, or NXDOMAIN
//! ```
//! It implements only what a resolver needs, over UDP.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

const SERVFAIL: u16 = 2;
const NXDOMAIN: u16 = 3;

/// Records: the name of the service, and host and port of each target.
type Zone = Vec<(String, Vec<(String, u16)>)>;

/// The running server.
pub(crate) struct Dns {
    /// The listen address.
    pub address: String,
    state: Arc<State>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    zone: Mutex<Zone>,
    is_silent: AtomicBool,
    fails: AtomicBool,
    queries: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Dns {
    /// Starts a server without records.
    pub(crate) fn start() -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let state = Arc::<State>::default();
        let served = Arc::clone(&state);
        let thread = Some(std::thread::spawn(move || serve(&socket, &served)));
        Self { address, state, thread }
    }

    /// Sets the records of one service.
    pub(crate) fn set(&self, service: &str, targets: &[(&str, u16)]) {
        let targets = targets.iter().map(|(host, port)| ((*host).to_owned(), *port)).collect();
        self.forget(service);
        self.state.zone.lock().unwrap().push((service.to_owned(), targets));
    }

    /// Removes the records of a service.
    pub(crate) fn forget(&self, service: &str) {
        self.state.zone.lock().unwrap().retain(|(name, _)| name != service);
    }

    /// Makes unknown names return SERVFAIL instead of NXDOMAIN.
    pub(crate) fn fail(&self) {
        self.state.fails.store(true, Ordering::Relaxed);
    }

    /// Stops responding to queries.
    pub(crate) fn fall_silent(&self) {
        self.state.is_silent.store(true, Ordering::Relaxed);
    }

    /// Returns the number of queries received.
    pub(crate) fn query_count(&self) -> usize {
        self.state.queries.load(Ordering::Relaxed)
    }
}

impl Drop for Dns {
    fn drop(&mut self) {
        self.state.is_stopped.store(true, Ordering::Relaxed);
        self.thread.take().expect("it runs until here").join().ok();
    }
}

fn serve(socket: &UdpSocket, state: &State) {
    let mut buffer = [0; 1500];
    while !state.is_stopped.load(Ordering::Relaxed) {
        let Ok((length, from)) = socket.recv_from(&mut buffer) else { continue };
        state.queries.fetch_add(1, Ordering::Relaxed);
        if !state.is_silent.load(Ordering::Relaxed) {
            let unknown = if state.fails.load(Ordering::Relaxed) { SERVFAIL } else { NXDOMAIN };
            let reply = respond(&buffer[..length], &state.zone.lock().unwrap(), unknown);
            socket.send_to(&reply, from).unwrap();
        }
    }
}

/// Builds the response to a single query. `unknown` is the code for a name without records.
fn respond(message: &[u8], zone: &Zone, unknown: u16) -> Vec<u8> {
    const HEADER: usize = 12;
    let (mut name, mut at) = (String::new(), HEADER);
    while message[at] != 0 {
        let length = usize::from(message[at]);
        let label = String::from_utf8_lossy(&message[at + 1..=at + length]);
        name = format!("{name}{label}.");
        at += length + 1;
    }
    let question = &message[HEADER..at + 5];
    let name = name.trim_end_matches('.').to_lowercase();
    let known = zone.iter().find(|(service, _)| *service == name);
    let targets = known.map_or(&[][..], |(_, targets)| targets);
    // An authoritative response to a recursive query.
    let flags: u16 = if known.is_some() { 0x8580 } else { 0x8580 | unknown };
    let mut reply = message[..2].to_vec();
    for number in [flags, 1, u16::try_from(targets.len()).unwrap(), 0, 0] {
        reply.extend(number.to_be_bytes());
    }
    reply.extend(question);
    for (host, port) in targets {
        let mut target = Vec::new();
        for label in host.split_terminator('.').filter(|label| !label.is_empty()) {
            target.push(u8::try_from(label.len()).unwrap());
            target.extend(label.as_bytes());
        }
        target.push(0);
        // The name of the question, SRV, IN, 300 s.
        reply.extend([0xc0, 0x0c, 0, 33, 0, 1, 0, 0, 1, 44]);
        reply.extend(u16::try_from(6 + target.len()).unwrap().to_be_bytes());
        // Priority and weight.
        reply.extend([0, 0, 0, 0]);
        reply.extend(port.to_be_bytes());
        reply.extend(target);
    }
    reply
}
