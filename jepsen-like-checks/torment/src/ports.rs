//! Ports of our own, in one row.
//!
//! They lie below those that the system gives to the near ends of connections (from 32768 on), so that
//! no client takes the port of a member that is down for a moment.

use std::process;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::TcpSocket;

/// Where free ones are looked for.
const FIRST: u16 = 20_000;
const LAST: u16 = 32_000;

/// How many rows were looked for in this process: none is given out twice in a short time.
static LOOKED: AtomicU16 = AtomicU16::new(0);

/// So many ports on which nobody listens: from `first` on, or somewhere.
///
/// # Errors
/// One of those that were asked for is taken.
pub fn row(first: Option<u16>, count: u16) -> Result<u16, String> {
    let taken = |first: u16| (first..first + count).find(|port| !is_free(*port));
    if let Some(first) = first {
        return match taken(first) {
            None => Ok(first),
            Some(port) => Err(format!(
                "port {port} is in use: stop the process that listens on it, or choose another \
                 --port"
            )),
        };
    }
    // Two of these programs begin at different places.
    let rows = (LAST - FIRST) / count;
    let next = || process::id() + u32::from(LOOKED.fetch_add(1, Ordering::Relaxed));
    let row = || u16::try_from(next() % u32::from(rows)).expect("below the number of rows");
    let firsts = (0..rows).map(|_| FIRST + row() * count);
    let free = firsts.into_iter().find(|first| taken(*first).is_none());
    free.ok_or_else(|| {
        format!("cannot find {count} consecutive free ports between {FIRST} and {LAST}")
    })
}

/// The socket that finds it out does not listen. A process that is just being started holds it for a moment, and would
/// seem to be the member there, or keep that from starting.
fn is_free(port: u16) -> bool {
    let bind = |socket: TcpSocket| {
        socket.set_reuseaddr(true)?;
        socket.bind(([127, 0, 0, 1], port).into())
    };
    TcpSocket::new_v4().and_then(bind).is_ok()
}
