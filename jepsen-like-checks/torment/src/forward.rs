//! A TCP proxy that carries all peer traffic, and injects network faults.
//!
//! ```text
//! m1 --dials--> m2's proxy port --> rules for (m1, m2) --> m2's peer port
//! ```
//!
//! Each member advertises its proxy port. So a link can be blocked in one direction, delayed, or
//! stalled without closing (half-open), which signals cannot achieve. The dialing member is
//! identified through the OS, not the protocol (`forward/dialler.rs`).
//!
//! Invariants:
//! - Bytes arrive in order and unchanged, or the connection is closed.
//! - At most `QUEUE_CAPACITY` chunks are queued per direction of a connection.

mod dialler;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

pub use dialler::ProcessGroups;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The number of chunks that may be queued per direction.
const QUEUE_CAPACITY: usize = 16;
const CHUNK_BYTES: usize = 64 << 10;

/// A directed link `(from, to)`, as member indexes.
pub type Link = (usize, usize);

/// The faults on each link. The default has none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rules {
    /// `from` cannot connect to `to`, and the connections that it opened are closed.
    pub blocked: BTreeSet<Link>,
    /// Data from `from` to `to` is silently held back, whichever side connected.
    pub stalled: BTreeSet<Link>,
    /// Data from `from` to `to` arrives `delay` later.
    pub slow: BTreeSet<Link>,
    /// See `slow`.
    pub delay: Duration,
}

/// The proxy's listeners and current rules.
#[derive(Debug)]
pub struct Forwarder {
    rules: watch::Sender<Rules>,
    listeners: JoinSet<()>,
}

impl Forwarder {
    /// Starts forwarding each `(proxy port, peer port)` pair, until the proxy is dropped.
    ///
    /// # Errors
    /// A port is taken.
    pub async fn start(routes: &[(u16, u16)], groups: Arc<ProcessGroups>) -> io::Result<Self> {
        let (rules, _) = watch::channel(Rules::default());
        let mut listeners = JoinSet::new();
        for (to, (proxy_port, peer)) in routes.iter().enumerate() {
            let listener = TcpListener::bind(("127.0.0.1", *proxy_port)).await?;
            let (rules, groups) = (rules.subscribe(), Arc::clone(&groups));
            listeners.spawn(listen(listener, to, (*proxy_port, *peer), rules, groups));
        }
        Ok(Self { rules, listeners })
    }

    /// Stops the proxy, and waits until its ports are free.
    pub async fn close(mut self) {
        self.listeners.shutdown().await;
    }

    /// Replaces the rules, with immediate effect.
    pub fn set_rules(&self, rules: Rules) {
        self.rules.send_replace(rules);
    }
}

async fn listen(
    listener: TcpListener,
    to: usize,
    (proxy_port, port): (u16, u16),
    rules: watch::Receiver<Rules>,
    groups: Arc<ProcessGroups>,
) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok((inbound, dialler)) = listener.accept().await else {
            // For example, too many open files. The dialer will notice the failure.
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        // Reading the socket table takes milliseconds. Once per connection, a busy machine would
        // fall behind the members' retries and never catch up.
        let mut accepted = vec![(inbound, dialler)];
        while let Poll::Ready(Ok(next)) =
            listener.poll_accept(&mut Context::from_waker(Waker::noop()))
        {
            accepted.push(next);
        }
        let sockets = dialler::sockets_to(proxy_port);
        for (inbound, dialler) in accepted {
            // Drop the connection if no member owns it anymore.
            if let Some(from) = sockets.get(&dialler.port()).and_then(|inode| groups.owner(inode))
                && !rules.borrow().blocked.contains(&(from, to))
            {
                connections.spawn(connect(inbound, (from, to), port, rules.clone()));
            }
        }
    }
}

async fn connect(inbound: TcpStream, (from, to): Link, port: u16, rules: watch::Receiver<Rules>) {
    let Ok(outbound) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    inbound.set_nodelay(true).ok();
    outbound.set_nodelay(true).ok();
    let ((inbound_read, inbound_write), (outbound_read, outbound_write)) =
        (inbound.into_split(), outbound.into_split());
    let mut rule_changes = rules.clone();
    tokio::select! {
        _ = rule_changes.wait_for(|rules| rules.blocked.contains(&(from, to))) => {}
        () = async {
            tokio::join!(
                relay(inbound_read, outbound_write, (from, to), rules.clone()),
                relay(outbound_read, inbound_write, (to, from), rules.clone()),
            );
        } => {}
    }
}

/// Relays one direction until EOF, and then shuts down the write side.
async fn relay(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: Link,
    mut rules: watch::Receiver<Rules>,
) {
    let (queue, mut waiting) = mpsc::channel::<(Instant, Vec<u8>)>(QUEUE_CAPACITY);
    let read = async move {
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            match from.read_buf(&mut chunk).await {
                Ok(1..) if queue.send((Instant::now(), chunk)).await.is_ok() => {}
                Ok(_) | Err(_) => break,
            }
        }
    };
    let write = async move {
        while let Some((at, chunk)) = waiting.recv().await {
            let delay = match rules.wait_for(|rules| !rules.stalled.contains(&link)).await {
                Ok(rules) if rules.slow.contains(&link) => rules.delay,
                Ok(_) => Duration::ZERO,
                Err(_) => break,
            };
            sleep_until(at + delay).await;
            if to.write_all(&chunk).await.is_err() {
                break;
            }
        }
        to.shutdown().await.ok();
    };
    tokio::join!(read, write);
}

#[cfg(test)]
mod tests;
