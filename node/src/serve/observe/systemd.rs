//! Tells systemd how the process is (`sd_notify`): starting, ready, alive, stopping.
//!
//! ```text
//!   NOTIFY_SOCKET=/run/systemd/notify     EXTEND_TIMEOUT_USEC=..  READY=1  WATCHDOG=1 ..  STOPPING=1
//! ```
//! Without that variable nobody asks, and nothing is sent.

use std::env;
use std::ffi::OsString;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::serve::Member;

/// The member serves clients.
pub const READY: &str = "READY=1";
/// The process is about to end.
pub const STOPPING: &str = "STOPPING=1";
const ALIVE: &str = "WATCHDOG=1";
/// Allows another 90 s from now, which is systemd's default start timeout.
const EXTEND: &str = "EXTEND_TIMEOUT_USEC=90000000";
const EXTEND_INTERVAL: Duration = Duration::from_secs(2);

/// Sends a message. If that fails, systemd will act as if nothing had been said, and the log says
/// why.
pub fn notify(message: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else {
        return;
    };
    if let Err(error) = send(&socket, message) {
        tracing::warn!("cannot tell systemd {message}: {error}");
    }
}

fn send(socket: &OsString, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}

/// Tells systemd that the process is alive, as often as its unit file asks for it (`WatchdogSec=`).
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

/// Extends systemd's start timeout. Otherwise systemd would kill and restart a member whose repair
/// takes longer, and the repair would never finish.
pub struct StartTimeout {
    loading: JoinHandle<()>,
}

impl StartTimeout {
    /// Extends the timeout while the member reads or repairs its files, or looks for a peer to get
    /// its data from.
    pub fn extend_while_loading(runtime: &Runtime) -> Self {
        let loading = runtime.spawn(async {
            loop {
                sleep(EXTEND_INTERVAL).await;
                notify(EXTEND);
            }
        });
        Self { loading }
    }

    /// Once the member runs, extends the timeout only while it waits for a keyspace, receives a
    /// snapshot, or persists or applies entries. A member that merely has no quorum times out, so
    /// that `systemctl start` reports it.
    pub async fn extend_while_catching_up(self, member: Arc<Member>) {
        self.loading.abort();
        let position = || {
            let view = member.status.view();
            (view.durable, view.applied)
        };
        let mut previous = position();
        loop {
            sleep(EXTEND_INTERVAL).await;
            if member.waiters.is_ready() {
                return;
            }
            let (current, snapshot) = (position(), &member.catching_up);
            if current != previous || snapshot.lacks_store() || snapshot.describe().is_some() {
                notify(EXTEND);
            }
            previous = current;
        }
    }
}
