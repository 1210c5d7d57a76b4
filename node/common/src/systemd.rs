//! Reports the process's state to systemd (`sd_notify`): starting, ready, alive, stopping.
//!
//! ```text
//!   NOTIFY_SOCKET=/run/systemd/notify     EXTEND_TIMEOUT_USEC=..  READY=1  WATCHDOG=1 ..  STOPPING=1
//! ```
//! Nothing is sent unless that variable is set.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use std::{env, io};

use crate::platform;

/// The member serves clients.
pub const READY: &str = "READY=1";
/// The process is shutting down.
pub const STOPPING: &str = "STOPPING=1";
const ALIVE: &str = "WATCHDOG=1";

/// Sends a message to systemd. A failure is only logged.
pub fn notify(message: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else {
        return;
    };
    if let Err(error) = send(&socket, message) {
        tracing::warn!("cannot send {message} to systemd: {error}");
    }
}

fn send(socket: &OsString, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => platform::abstract_socket(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}

/// Sends keep-alives to systemd if the unit file sets `WatchdogSec=`.
pub async fn watchdog() {
    let limit = env::var("WATCHDOG_USEC").ok().and_then(|limit| limit.parse().ok());
    let for_us = env::var("WATCHDOG_PID").map_or(true, |id| id == std::process::id().to_string());
    let Some(limit) = limit.filter(|limit| *limit > 0 && for_us) else { return };
    let mut clock = tokio::time::interval(Duration::from_micros(limit) / 2);
    loop {
        clock.tick().await;
        notify(ALIVE);
    }
}
