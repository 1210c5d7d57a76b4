//! The links between members: everything that one says to another goes through here.
//!
//! ```text
//! m1 --dials--> way of m2 --> (who is it?) --> m2          one listener a member, on loopback
//!                  ^                 |
//!               Rules: refused, held, slow, by pair of members
//! ```
//!
//! Each member is told, as the address of every other one, a port of ours. So a link can be broken in
//! one direction only, and a connection can stand still without an end (half open), which no signal
//! to a process can do. Who dials is not asked of the protocol but of the system (`forward/dialler.rs`).
//!
//! Invariants:
//! - F1. Bytes arrive in order and unchanged, or the connection ends.
//! - F2. At most `QUEUE` pieces wait on one direction of a connection.
//!
//! Not here: which links break when (`schedule.rs`).

mod dialler;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

pub use dialler::Groups;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// How many pieces may wait, and how large one is at most.
const QUEUE: usize = 16;
const PIECE: usize = 64 << 10;

/// A way from one member to another, by their places.
pub type Link = (usize, usize);

/// What is wrong with which links. Nothing, to begin with.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rules {
    /// The first cannot dial the second, and connections that it had opened end.
    pub refused: BTreeSet<Link>,
    /// What the first says to the second stands still, whoever dialled. Nobody is told.
    pub held: BTreeSet<Link>,
    /// What the first says to the second arrives later by `delay`.
    pub slow: BTreeSet<Link>,
    /// See `slow`.
    pub delay: Duration,
}

/// The listeners, and the rules that they obey.
#[derive(Debug)]
pub struct Forwarder {
    rules: watch::Sender<Rules>,
    listeners: JoinSet<()>,
}

impl Forwarder {
    /// Listens on `way` for each member and passes on to its `peer` port. Ends with this value.
    ///
    /// # Errors
    /// A port is taken.
    pub async fn start(ways: &[(u16, u16)], groups: Arc<Groups>) -> io::Result<Self> {
        let (rules, _) = watch::channel(Rules::default());
        let mut listeners = JoinSet::new();
        for (to, (way, peer)) in ways.iter().enumerate() {
            let listener = TcpListener::bind(("127.0.0.1", *way)).await?;
            let (rules, groups) = (rules.subscribe(), Arc::clone(&groups));
            listeners.spawn(listen(listener, to, (*way, *peer), rules, groups));
        }
        Ok(Self { rules, listeners })
    }

    /// Ends, and waits until its ports are free.
    pub async fn close(mut self) {
        self.listeners.shutdown().await;
    }

    /// Puts other rules in force at once.
    pub fn obey(&self, rules: Rules) {
        self.rules.send_replace(rules);
    }
}

async fn listen(
    listener: TcpListener,
    to: usize,
    (way, port): (u16, u16),
    rules: watch::Receiver<Rules>,
    groups: Arc<Groups>,
) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok((near, dialler)) = listener.accept().await else {
            // Too many open files, say: whoever dialled finds out by itself.
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        // Reading the socket table takes milliseconds. Once per connection, a busy machine would
        // fall behind the members' retries and never catch up.
        let mut accepted = vec![(near, dialler)];
        while let Poll::Ready(Ok(next)) =
            listener.poll_accept(&mut Context::from_waker(Waker::noop()))
        {
            accepted.push(next);
        }
        let sockets = dialler::sockets_to(way);
        for (near, dialler) in accepted {
            // A process that has closed its end needs no answer.
            if let Some(from) = sockets.get(&dialler.port()).and_then(|inode| groups.owner(inode))
                && !rules.borrow().refused.contains(&(from, to))
            {
                connections.spawn(connect(near, (from, to), port, rules.clone()));
            }
        }
    }
}

async fn connect(near: TcpStream, (from, to): Link, port: u16, rules: watch::Receiver<Rules>) {
    let Ok(far) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    near.set_nodelay(true).ok();
    far.set_nodelay(true).ok();
    let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
    let mut cut = rules.clone();
    tokio::select! {
        _ = cut.wait_for(|rules| rules.refused.contains(&(from, to))) => {}
        () = async {
            tokio::join!(
                pass(near_in, far_out, (from, to), rules.clone()),
                pass(far_in, near_out, (to, from), rules.clone()),
            );
        } => {}
    }
}

/// Passes one direction on until it ends, and then says so on the other side.
async fn pass(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: Link,
    mut rules: watch::Receiver<Rules>,
) {
    let (queue, mut waiting) = mpsc::channel::<(Instant, Vec<u8>)>(QUEUE);
    let read = async move {
        loop {
            let mut piece = Vec::with_capacity(PIECE);
            match from.read_buf(&mut piece).await {
                Ok(1..) if queue.send((Instant::now(), piece)).await.is_ok() => {}
                Ok(_) | Err(_) => break,
            }
        }
    };
    let write = async move {
        while let Some((at, piece)) = waiting.recv().await {
            let delay = match rules.wait_for(|rules| !rules.held.contains(&link)).await {
                Ok(rules) if rules.slow.contains(&link) => rules.delay,
                Ok(_) => Duration::ZERO,
                Err(_) => break,
            };
            sleep_until(at + delay).await;
            if to.write_all(&piece).await.is_err() {
                break;
            }
        }
        to.shutdown().await.ok();
    };
    tokio::join!(read, write);
}

#[cfg(test)]
mod tests;
