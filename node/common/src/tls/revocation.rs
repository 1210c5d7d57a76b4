//! Revoked certificates, and the open connections that they lose.
//!
//! A handshake consults the CRL only once, and a connection can then last for months. So a task
//! compares the CRL with the open connections every second. A connection whose certificate it finds
//! fails every later read and write, whichever protocol it carries by then.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Context;
use std::time::Duration;
use std::{fmt, io};

use futures_util::task::AtomicWaker;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_rustls::TlsStream;

use super::names::{IssuerAndSerial, issuer_and_serial};
use super::reload::Reloaded;
use super::{Options, files};
use crate::stream::Stream;

/// The time between checks of the open connections.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The revoked certificates. They reload on their own, so that another invalid file cannot delay a
/// revocation.
#[derive(Clone, Default)]
pub(crate) struct Revocations(Option<Arc<Crl>>);

struct Crl {
    revoked: Arc<Reloaded<BTreeSet<IssuerAndSerial>>>,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    connections: Vec<Weak<Revocable>>,
    /// Runs from the first connection until the CRL or its runtime is dropped.
    task: Option<JoinHandle<()>>,
}

/// An open connection that a CRL applies to.
pub(crate) struct Revocable {
    /// The certificates that the other side has presented.
    chain: Vec<IssuerAndSerial>,
    address: Option<SocketAddr>,
    is_revoked: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
    /// Keeps the task running, even if the connection outlives its client or server.
    _crl: Arc<Crl>,
}

impl Revocations {
    /// Reads the CRL file, if there is one and certificates are `verified`.
    pub(crate) fn new(options: &Options, verified: bool) -> Result<Self, String> {
        let Some(path) = options.revoked.clone().filter(|_| verified) else {
            return Ok(Self(None));
        };
        let files = vec![path.clone()];
        let revoked = Reloaded::new("revocation lists", files, move || files::revoked(&path))?;
        Ok(Self(Some(Arc::new(Crl { revoked, open: Mutex::default() }))))
    }

    /// Reloads the file if it has changed. Call it before each handshake.
    pub(crate) async fn refresh(&self) {
        if let Some(crl) = &self.0 {
            crl.revoked.get().await;
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.as_ref().is_some_and(|crl| crl.revoked.has_failed())
    }

    pub(crate) fn reloads(&self) -> u64 {
        self.0.as_ref().map_or(0, |crl| crl.revoked.reloads())
    }

    pub(crate) fn contains(&self, serial: &IssuerAndSerial) -> bool {
        self.0.as_ref().is_some_and(|crl| crl.revoked.current().contains(serial))
    }

    /// Follows a connection until the result is dropped. Returns `None` if there is no CRL.
    pub(crate) fn follow(&self, stream: &TlsStream<Stream>) -> Option<Arc<Revocable>> {
        let crl = self.0.as_ref()?;
        let (socket, session) = stream.get_ref();
        let connection = Arc::new(Revocable {
            chain: session.peer_certificates()?.iter().filter_map(issuer_and_serial).collect(),
            address: socket.tcp().and_then(|socket| socket.peer_addr().ok()),
            is_revoked: AtomicBool::new(false),
            reader: AtomicWaker::new(),
            writer: AtomicWaker::new(),
            _crl: Arc::clone(crl),
        });
        let mut open = crl.lock();
        open.connections.push(Arc::downgrade(&connection));
        if open.task.as_ref().is_none_or(JoinHandle::is_finished) {
            open.task = Some(tokio::spawn(close_revoked(Arc::downgrade(crl))));
        }
        Some(connection)
    }
}

impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Revocations").finish_non_exhaustive()
    }
}

impl Crl {
    /// Returns the open connections, and forgets the closed ones.
    fn connections(&self) -> Vec<Arc<Revocable>> {
        let mut open = self.lock();
        open.connections.retain(|connection| connection.strong_count() > 0);
        open.connections.iter().filter_map(Weak::upgrade).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks every connection each time, because a handshake can overlap a reload.
async fn close_revoked(crl: Weak<Crl>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(crl) = crl.upgrade() else { return };
        let revoked = crl.revoked.get().await;
        for connection in crl.connections() {
            if connection.chain.iter().any(|serial| revoked.contains(serial)) {
                connection.revoke();
            }
        }
    }
}

impl Revocable {
    /// Fails if the certificate was revoked. Otherwise a revocation wakes the reading task.
    pub(crate) fn check_read(&self, context: &Context<'_>) -> io::Result<()> {
        self.reader.register(context.waker());
        self.check()
    }

    /// Fails if the certificate was revoked. Otherwise a revocation wakes the writing task.
    pub(crate) fn check_write(&self, context: &Context<'_>) -> io::Result<()> {
        self.writer.register(context.waker());
        self.check()
    }

    fn check(&self) -> io::Result<()> {
        if self.is_revoked.load(Ordering::Acquire) {
            let reason = "the remote certificate was revoked";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason));
        }
        Ok(())
    }

    fn revoke(&self) {
        if self.is_revoked.swap(true, Ordering::AcqRel) {
            return;
        }
        let remote_addr = self.address.map(|address| address.to_string());
        tracing::warn!(remote_addr, "closing a connection: the remote certificate was revoked");
        self.reader.wake();
        self.writer.wake();
    }
}
