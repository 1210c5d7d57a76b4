//! Allocates free ports, each only once.
//!
//! They are below the ephemeral range (from 32768 on Linux, 49152 elsewhere), so that another
//! test's client cannot take one before its server starts.

use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// The first port, and the number of ports. The fixed ports of released data directories, the proxies
/// and the scripts are higher. Those look free until their servers start.
const PORTS: (u16, u16) = (10_000, 13_000);

/// How many were tried in this process.
static TRIED: AtomicU32 = AtomicU32::new(0);

/// Returns a port that is currently free. Each process starts at a different offset.
pub(crate) fn free_port() -> u16 {
    let (first, count) = PORTS;
    let offset = || {
        let tried = TRIED.fetch_add(1, Ordering::Relaxed);
        process::id().wrapping_mul(257).wrapping_add(tried) % u32::from(count)
    };
    let ports = (0..count).map(|_| first + u16::try_from(offset()).expect("below the count"));
    ports.into_iter().find(|port| is_free(*port)).expect("no port of all these is free")
}

/// Probes a port by binding without listening. A child that another test is spawning briefly
/// inherits the socket, and a listener would then pass for the server or block its start.
fn is_free(port: u16) -> bool {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], port).into()).is_ok()
}
