//! A TCP proxy that carries all peer traffic, and injects network faults.
//!
//! ```text
//! m1 --dials--> m2's proxy port --> rules for (m1, m2) --> m2's peer port
//! ```
//!
//! Each member advertises its proxy port. So a link can be blocked in one direction, delayed,
//! throttled, or stalled without closing (half-open), which signals cannot achieve. The dialing
//! member is identified through the OS, not the protocol (`forward/dialler.rs`).
//!
//! Invariants:
//! - Bytes arrive in order and unchanged, or the connection is closed.
//! - At most `QUEUE_BYTES` are queued per direction of a connection.

mod dialler;
mod throttle;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

pub(crate) use dialler::ProcessGroups;
pub(crate) use throttle::Throttle;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The queue's capacity per direction. A limit on chunks would add to the delay of small messages.
const QUEUE_BYTES: usize = 1 << 20;
const CHUNK_BYTES: usize = 64 << 10;
/// The connections of a throttled link take turns to send this much.
const PACKET_BYTES: usize = 1500;

/// A directed link `(from, to)`, as member indexes.
pub(crate) type Link = (usize, usize);

/// The faults on each link. The default has none.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    /// `from` cannot connect to `to`, and the connections that it opened are closed.
    pub blocked: BTreeSet<Link>,
    /// Data from `from` to `to` is silently held back, whichever side connected.
    pub stalled: BTreeSet<Link>,
    /// Data from `from` to `to` arrives `delay` later.
    pub slow: BTreeSet<Link>,
    /// See `slow`.
    pub delay: Duration,
    /// Data from `from` to `to` has a limited rate, which all connections share.
    pub throttled: BTreeMap<Link, Throttle>,
}

/// The proxy's listeners and current rules.
#[derive(Debug)]
pub(crate) struct Forwarder {
    rules: watch::Sender<Rules>,
    listeners: JoinSet<()>,
}

impl Forwarder {
    /// Starts forwarding each `(proxy port, peer port)` pair, until the proxy is dropped.
    ///
    /// # Errors
    /// A port is taken.
    pub(crate) async fn start(
        routes: &[(u16, u16)],
        groups: Arc<ProcessGroups>,
    ) -> io::Result<Self> {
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
    pub(crate) async fn close(mut self) {
        self.listeners.shutdown().await;
    }

    /// Replaces the rules, with immediate effect.
    pub(crate) fn set_rules(&self, rules: Rules) {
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
    let capacity = &Semaphore::new(QUEUE_BYTES);
    let (queue, mut waiting) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let permit = capacity.acquire_many(length as u32).await.expect("it is never closed");
            if queue.send((Instant::now(), buffer[..length].to_vec(), permit)).is_err() {
                break;
            }
        }
    };
    let write = async move {
        while let Some((at, chunk, _permit)) = waiting.recv().await {
            let delay = match rules.wait_for(|rules| !rules.stalled.contains(&link)).await {
                Ok(rules) if rules.slow.contains(&link) => rules.delay,
                Ok(_) => Duration::ZERO,
                Err(_) => break,
            };
            sleep_until(at + delay).await;
            if transmit(&mut to, &chunk, at + delay, link, &rules).await.is_err() {
                break;
            }
        }
        to.shutdown().await.ok();
    };
    tokio::join!(read, write);
}

/// Writes data that has been ready since `ready`, at the link's current rate.
async fn transmit(
    to: &mut OwnedWriteHalf,
    mut data: &[u8],
    ready: Instant,
    link: Link,
    rules: &watch::Receiver<Rules>,
) -> io::Result<()> {
    while !data.is_empty() {
        let (packet, rest) = data.split_at(data.len().min(PACKET_BYTES));
        let sent = rules.borrow().throttled.get(&link).map(|it| it.reserve(ready, packet.len()));
        let Some(sent) = sent else { break };
        sleep_until(sent).await;
        to.write_all(packet).await?;
        data = rest;
    }
    to.write_all(data).await
}

#[cfg(test)]
mod tests;
