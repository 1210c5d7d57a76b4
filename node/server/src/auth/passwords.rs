//! Verifies and hashes passwords on blocking threads.
//!
//! The core's `AuthQueue` schedules the attempts, and delays them after a wrong password.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use quorate_common::clock::{TICK, passed};
use quorate_common::logging::throttle::Throttle;
use quorate_core::api::Unavailable;
use quorate_core::limits::{Attempt, AuthQueue, Source};
use quorate_core::store::PasswordHash;
use tokio::sync::oneshot;
use tonic::Status;
use tracing::field::display;

/// The maximum password length in bytes. bcrypt ignores the rest.
const MAX_PASSWORD_LEN: usize = 72;

/// Hashes passwords, and queues authentication attempts.
#[derive(Clone)]
pub struct Passwords(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    cost: u32,
    /// Throttles the warnings about wrong passwords.
    failure_log: Throttle,
}

struct Queue {
    scheduler: AuthQueue,
    clock: Instant,
    waiters: BTreeMap<Attempt, oneshot::Sender<()>>,
    last_attempt: u64,
    /// When the next timer fires to start delayed attempts.
    timer: Option<Instant>,
}

/// A password that a client has sent.
pub struct PasswordCheck {
    /// The client's address.
    pub from: Option<IpAddr>,
    /// The name of the user.
    pub user: String,
    /// The password.
    pub password: String,
}

/// A queued attempt. Dropping it before use leaves the queue and lets the next attempt start.
struct QueuedAttempt<'a> {
    passwords: &'a Passwords,
    attempt: Attempt,
    is_used: bool,
}

impl Passwords {
    /// Creates an empty queue. `cost` is the bcrypt work factor for new hashes.
    pub fn new(cost: u32) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let queue = Queue {
            scheduler: AuthQueue::new(cores / 2),
            clock: Instant::now(),
            waiters: BTreeMap::new(),
            last_attempt: 0,
            timer: None,
        };
        Self(Arc::new(Shared { queue: Mutex::new(queue), cost, failure_log: Throttle::default() }))
    }

    /// Hashes a new password.
    pub async fn hash(&self, password: String) -> Result<String, Status> {
        if password.len() > MAX_PASSWORD_LEN {
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let cost = self.0.cost;
        let hash = tokio::task::spawn_blocking(move || bcrypt::hash(password, cost)).await;
        let hash = hash.map_err(|error| Status::unavailable(error.to_string()))?;
        hash.map_err(|error| Status::invalid_argument(format!("cannot hash the password: {error}")))
    }

    /// Verifies a password against `hash`. Without a hash, takes equally long and returns false.
    pub async fn check(
        &self,
        check: &PasswordCheck,
        hash: Option<&PasswordHash>,
    ) -> Result<bool, Unavailable> {
        let (mut slot, begin) = self.enqueue(check)?;
        self.start_due();
        begin.await.map_err(|_| Unavailable::Stopped)?;
        let hash = hash.filter(|hash| !hash.0.is_empty());
        // Do not log an unknown user name, which may be a password typed into the wrong field.
        let (user, from) = (hash.map(|_| check.user.clone()), check.from.map(display));
        let hash = hash.and_then(|hash| String::from_utf8(hash.0.to_vec()).ok());
        let (password, cost) = (check.password.clone(), self.0.cost);
        let passwords = self.clone();
        let attempt = slot.attempt;
        slot.is_used = true;
        // The task continues if the client disconnects, so a wrong password is always recorded.
        let checked = tokio::task::spawn_blocking(move || {
            let is_valid = match hash {
                Some(hash) => bcrypt::verify(password, &hash).unwrap_or(false),
                None => bcrypt::hash(password, cost).is_err(),
            };
            if !is_valid && let Some(suppressed) = passwords.0.failure_log.line() {
                tracing::warn!(user, from, "invalid password{suppressed}");
            }
            passwords.with_queue(|queue| queue.scheduler.finish(attempt, is_valid));
            passwords.start_due();
            is_valid
        });
        checked.await.map_err(|_| Unavailable::Stopped)
    }

    fn enqueue(
        &self,
        check: &PasswordCheck,
    ) -> Result<(QueuedAttempt<'_>, oneshot::Receiver<()>), Unavailable> {
        let (sender, begin) = oneshot::channel();
        let attempt = self.with_queue(|queue| {
            queue.last_attempt += 1;
            let attempt = Attempt(queue.last_attempt);
            let arrived = queue.scheduler.arrive(attempt, source(check.from), &check.user);
            arrived.map_err(|_| Unavailable::TooManyRequests)?;
            queue.waiters.insert(attempt, sender);
            Ok(attempt)
        })?;
        Ok((QueuedAttempt { passwords: self, attempt, is_used: false }, begin))
    }

    /// Starts the attempts that are due, and sets a timer for the next delayed one.
    fn start_due(&self) {
        let due = self.with_queue(|queue| {
            while let Some(attempt) = queue.scheduler.begin() {
                let begun = queue.waiters.remove(&attempt).map(|slot| slot.send(()));
                if !matches!(begun, Some(Ok(()))) {
                    queue.scheduler.skip(attempt); // The client has disconnected.
                }
            }
            let delay = u32::try_from(queue.scheduler.next_wakeup()?.0 + 1).unwrap_or(u32::MAX);
            let due = Instant::now() + TICK * delay;
            let is_sooner = queue.timer.is_none_or(|timer| due < timer);
            is_sooner.then(|| *queue.timer.insert(due))
        });
        if let Some(due) = due {
            let passwords = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep_until(due.into()).await;
                passwords.with_queue(|queue| queue.timer.take_if(|timer| *timer <= due));
                passwords.start_due();
            });
        }
    }

    fn with_queue<T>(&self, work: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.0.queue.lock().unwrap_or_else(PoisonError::into_inner);
        let ticks = passed(&mut queue.clock);
        queue.scheduler.tick(ticks);
        work(&mut queue)
    }
}

impl Drop for QueuedAttempt<'_> {
    fn drop(&mut self) {
        if self.is_used {
            return;
        }
        self.passwords.with_queue(|queue| {
            queue.waiters.remove(&self.attempt);
            queue.scheduler.leave(self.attempt);
            queue.scheduler.skip(self.attempt);
        });
        self.passwords.start_due();
    }
}

/// Identifies a client by its IPv4 address or IPv6 /64 prefix, within which it can choose any
/// address.
fn source(from: Option<IpAddr>) -> Source {
    Source(match from.map(|from| from.to_canonical()) {
        None => 0,
        Some(IpAddr::V4(address)) => u64::from(address.to_bits()) + 1,
        Some(IpAddr::V6(address)) => (address.to_bits() >> 64) as u64 | 1 << 63,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn dropped_attempt_unblocks_the_next() {
        let passwords = Passwords::new(4);
        let hash = PasswordHash(passwords.hash("right".to_owned()).await.unwrap().into());
        let check = PasswordCheck { from: None, user: "ann".into(), password: "right".into() };
        let (first, _begin) = passwords.enqueue(&check).unwrap();
        passwords.start_due();
        let mut second = Box::pin(passwords.check(&check, Some(&hash)));
        assert_eq!(second.as_mut().now_or_never(), None);
        drop(first);
        assert_eq!(tokio::time::timeout(Duration::from_secs(60), second).await, Ok(Ok(true)));
    }
}
