//! Verifies and hashes passwords on blocking threads.
//!
//! The core's `AuthQueue` schedules the attempts, and delays them after a wrong password.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use quorate_common::clock::{TICK, passed};
use quorate_common::logging::throttle::Throttle;
use quorate_core::api::Unavailable;
use quorate_core::limits::{Attempt, AuthQueue, Guess, Source};
use quorate_core::store::PasswordHash;
use quorate_core::types::Ticks;
use tokio::sync::oneshot;
use tonic::Status;

/// The maximum password length in bytes. bcrypt ignores the rest.
const MAX_PASSWORD_LEN: usize = 72;

/// Hashes passwords, and queues authentication attempts.
#[derive(Clone)]
pub(crate) struct Passwords(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    cost: u32,
    /// The random key of the hashes by which the queue recognizes a repeated password.
    guess_key: hmac::Key,
    /// Throttles the warnings about wrong passwords.
    failure_log: Throttle,
}

struct Queue {
    scheduler: AuthQueue,
    clock: Instant,
    waiters: BTreeMap<Attempt, oneshot::Sender<Turn>>,
    last_attempt: u64,
    /// When the next timer fires to start delayed attempts.
    timer: Option<Instant>,
}

/// How the wait of an attempt ends.
enum Turn {
    Check,
    /// Its password is known to be wrong.
    RejectAfter(Ticks),
}

/// A password that a client has sent.
pub(crate) struct PasswordCheck {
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
    pub(crate) fn new(cost: u32) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let queue = Queue {
            scheduler: AuthQueue::new(cores / 2),
            clock: Instant::now(),
            waiters: BTreeMap::new(),
            last_attempt: 0,
            timer: None,
        };
        let guess_key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new())
            .expect("the system has random numbers");
        let failure_log = Throttle::default();
        Self(Arc::new(Shared { queue: Mutex::new(queue), cost, guess_key, failure_log }))
    }

    /// Hashes a new password.
    pub(crate) async fn hash(&self, password: String) -> Result<String, Status> {
        if password.len() > MAX_PASSWORD_LEN {
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let cost = self.0.cost;
        let hash = tokio::task::spawn_blocking(move || bcrypt::hash(password, cost)).await;
        let hash = hash.map_err(|error| Status::unavailable(error.to_string()))?;
        hash.map_err(|error| Status::invalid_argument(format!("cannot hash the password: {error}")))
    }

    /// Verifies a password against `hash`. Without a hash, takes equally long and returns false.
    pub(crate) async fn check(
        &self,
        check: &PasswordCheck,
        hash: Option<&PasswordHash>,
    ) -> Result<bool, Unavailable> {
        let hash = hash.filter(|hash| !hash.0.is_empty());
        let (mut slot, turn) = self.enqueue(check, hash)?;
        self.start_due();
        // Do not log an unknown user name, which may be a password typed into the wrong field.
        let (user, from) = (hash.map(|_| check.user.clone()), check.from);
        if let Turn::RejectAfter(delay) = turn.await.map_err(|_| Unavailable::Stopped)? {
            self.log_failure(user.as_deref(), from);
            tokio::time::sleep(TICK * delay.0 as u32).await;
            return Ok(false);
        }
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
            if !is_valid {
                passwords.log_failure(user.as_deref(), from);
            }
            passwords.with_queue(|queue| queue.scheduler.finish(attempt, is_valid));
            passwords.start_due();
            is_valid
        });
        checked.await.map_err(|_| Unavailable::Stopped)
    }

    fn log_failure(&self, user: Option<&str>, from: Option<IpAddr>) {
        if let Some(suppressed) = self.0.failure_log.line() {
            tracing::warn!(user, from = from.map(display), "invalid password{suppressed}");
        }
    }

    fn guess(&self, password: &str, hash: Option<&PasswordHash>) -> Guess {
        let hash = hash.map_or(&[][..], |hash| &hash.0);
        let mut context = hmac::Context::with_key(&self.0.guess_key);
        for part in [&hash.len().to_le_bytes(), hash, password.as_bytes()] {
            context.update(part);
        }
        Guess(*context.sign().as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    fn enqueue(
        &self,
        check: &PasswordCheck,
        hash: Option<&PasswordHash>,
    ) -> Result<(QueuedAttempt<'_>, oneshot::Receiver<Turn>), Unavailable> {
        let ((sender, begin), guess) = (oneshot::channel(), self.guess(&check.password, hash));
        let attempt = self.with_queue(|queue| {
            queue.last_attempt += 1;
            let attempt = Attempt(queue.last_attempt);
            let arrived = queue.scheduler.arrive(attempt, source(check.from), &check.user, guess);
            arrived.map_err(|_| Unavailable::TooManyRequests)?;
            queue.waiters.insert(attempt, sender);
            Ok(attempt)
        })?;
        Ok((QueuedAttempt { passwords: self, attempt, is_used: false }, begin))
    }

    /// Starts the attempts that are due, and sets a timer for the next delayed one.
    fn start_due(&self) {
        let due = self.with_queue(|queue| {
            for (attempt, delay) in queue.scheduler.take_repeats() {
                // The client may have disconnected.
                _ = queue.waiters.remove(&attempt).map(|slot| slot.send(Turn::RejectAfter(delay)));
            }
            while let Some(attempt) = queue.scheduler.begin() {
                let begun = queue.waiters.remove(&attempt).map(|slot| slot.send(Turn::Check));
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
    async fn a_wrong_password_is_remembered_until_the_stored_hash_changes() {
        let passwords = Passwords::new(4);
        let hash =
            async |text: &str| PasswordHash(passwords.hash(text.into()).await.unwrap().into());
        let (before, after) = (hash("spring").await, hash("autumn").await);
        let check = PasswordCheck { from: None, user: "ann".into(), password: "autumn".into() };
        assert_eq!(passwords.check(&check, Some(&before)).await, Ok(false));
        let (_repeat, turn) = passwords.enqueue(&check, Some(&before)).unwrap();
        passwords.start_due();
        assert!(matches!(turn.await, Ok(Turn::RejectAfter(_))));
        assert_eq!(passwords.check(&check, Some(&after)).await, Ok(true));
    }

    #[tokio::test]
    async fn dropped_attempt_unblocks_the_next() {
        let passwords = Passwords::new(4);
        let hash = PasswordHash(passwords.hash("right".to_owned()).await.unwrap().into());
        let check = PasswordCheck { from: None, user: "ann".into(), password: "right".into() };
        let (first, _begin) = passwords.enqueue(&check, Some(&hash)).unwrap();
        passwords.start_due();
        let mut second = Box::pin(passwords.check(&check, Some(&hash)));
        assert_eq!(second.as_mut().now_or_never(), None);
        drop(first);
        assert_eq!(tokio::time::timeout(Duration::from_secs(60), second).await, Ok(Ok(true)));
    }
}
