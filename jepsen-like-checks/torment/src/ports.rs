//! Finds a range of consecutive free ports.
//!
//! The ports are below the ephemeral range (32768 and up), so that no outgoing connection takes the
//! port of a member that is briefly down.

use std::process;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::TcpSocket;

/// The range to search.
const FIRST: u16 = 20_000;
const LAST: u16 = 32_000;

/// The number of ranges tried by this process, so that none is handed out twice in quick
/// succession.
static ATTEMPTS: AtomicU16 = AtomicU16::new(0);

/// Returns the first of `count` consecutive free ports, which is `first` if that is given.
///
/// # Errors
/// A requested port is in use, or no range is free.
pub(crate) fn find_range(first: Option<u16>, count: u16) -> Result<u16, String> {
    let first_in_use = |first: u16| (first..first + count).find(|port| !is_free(*port));
    if let Some(first) = first {
        return match first_in_use(first) {
            None => Ok(first),
            Some(port) => Err(format!(
                "port {port} is in use: stop the process that listens on it, or choose another \
                 --port"
            )),
        };
    }
    // Start at the process ID, so that concurrent runs try different ranges.
    let slots = (LAST - FIRST) / count;
    let next = || process::id() + u32::from(ATTEMPTS.fetch_add(1, Ordering::Relaxed));
    let next_slot = || u16::try_from(next() % u32::from(slots)).expect("below the number of rows");
    let starts = (0..slots).map(|_| FIRST + next_slot() * count);
    let free = starts.into_iter().find(|first| first_in_use(*first).is_none());
    free.ok_or_else(|| {
        format!("cannot find {count} consecutive free ports between {FIRST} and {LAST}")
    })
}

/// Probes a port by binding without listening. A process that is being spawned briefly inherits the
/// socket, and a listening one would pass for the member or block its start.
fn is_free(port: u16) -> bool {
    let bind = |socket: TcpSocket| {
        socket.set_reuseaddr(true)?;
        socket.bind(([127, 0, 0, 1], port).into())
    };
    TcpSocket::new_v4().and_then(bind).is_ok()
}
