//! Reads evicted values for clients, without holding the store or a runtime worker.
//!
//! Most loads hit the page cache, and take less time than waking a thread. So one blocking thread
//! serves all that are queued. A load that has not started soon gets another thread, so that a slow
//! read does not hold up other clients.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::api::Unavailable;
use quorate_core::store::Values;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::StoreMut;
use crate::supervisor::PanicGuard;

/// How long a load waits for a busy thread.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(5);
/// Bounds the memory of threads, and leaves the rest of the blocking pool to other work.
const MAX_THREADS: usize = 64;
/// The loads that bypass a full cache after each admission. Admission needs the write lock, and a
/// frequently read value soon gets its turn.
const BYPASSES: u8 = 7;

/// The loads of one member's clients.
#[derive(Default)]
pub struct Loads {
    queue: Arc<Mutex<Queue>>,
    bypasses: AtomicU8,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(Values, oneshot::Sender<Values>)>,
    /// The number of loads that have left `waiting`.
    started: usize,
    threads: usize,
}

impl Loads {
    /// Loads the values that the last step requested.
    pub async fn load(&self, values: &mut Values) -> Result<(), Unavailable> {
        let (reply, mut loaded) = oneshot::channel();
        let number = {
            let mut queue = self.queue.lock();
            queue.waiting.push_back((mem::take(values), reply));
            queue.started + queue.waiting.len()
        };
        self.add_thread_if(|queue| queue.threads == 0);
        let result = loop {
            match timeout(MAX_QUEUE_TIME, &mut loaded).await {
                Ok(result) => break result,
                Err(_) if self.add_thread_if(|queue| queue.started < number) => {}
                Err(_) => break loaded.await,
            }
        };
        // A failed read has stopped the member.
        *values = result.map_err(|_| Unavailable::Stopped)?;
        Ok(())
    }

    /// Offers loaded values to the cache, if `try_lock` finds the store free.
    pub fn offer<'a>(&self, values: &Values, try_lock: impl FnOnce() -> Option<StoreMut<'a>>) {
        let bypasses = self.bypasses.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        if bypasses.is_err() && try_lock().is_some_and(|mut store| store.cache(values)) {
            self.bypasses.store(BYPASSES, Relaxed);
        }
    }

    fn add_thread_if(&self, is_needed: impl FnOnce(&Queue) -> bool) -> bool {
        let mut queue = self.queue.lock();
        let is_needed = is_needed(&queue);
        if is_needed && queue.threads < MAX_THREADS {
            queue.threads += 1;
            drop(queue);
            let queue = Arc::clone(&self.queue);
            tokio::task::spawn_blocking(move || serve(&queue));
        }
        is_needed
    }
}

/// Runs loads until none is waiting.
fn serve(queue: &Mutex<Queue>) {
    let _guard = PanicGuard;
    loop {
        let mut queue = queue.lock();
        let Some((mut values, reply)) = queue.waiting.pop_front() else {
            queue.threads -= 1;
            return;
        };
        queue.started += 1;
        drop(queue);
        if !reply.is_closed() {
            values.load();
            let _ = reply.send(values); // The client may have left meanwhile.
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use bytes::Bytes;
    use prost::Message;
    use quorate_core::api::etcdserverpb::PutRequest;
    use quorate_core::api::wire::{Command, command::Action};
    use quorate_core::raft::Entry;
    use quorate_core::store::{Archive, Revision, Store};
    use quorate_core::types::{Index, Term};

    use super::*;
    use crate::backend::RECENT;

    /// A backend whose reads block until enough of them run at once.
    #[derive(Debug)]
    struct Blocking(Barrier, Bytes);

    impl Archive for Blocking {
        fn written(&self) -> i64 {
            i64::MAX
        }

        fn read(&self, from: Revision, _: usize) -> Vec<(Revision, Bytes)> {
            self.0.wait();
            vec![(from, self.1.clone())]
        }
    }

    #[tokio::test]
    async fn a_blocked_read_does_not_hold_up_later_ones() {
        const READS: usize = 5;
        let put = PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        let command = Command { action: Some(Action::Put(put)), ..Default::default() };
        let entry =
            Entry { index: Index(1), term: Term(1), command: command.encode_to_vec().into() };
        let mut store = Store::new();
        let record = store.apply(&[entry]).events[0].record.bytes();
        store.archive_in(Arc::new(Blocking(Barrier::new(READS), record)), RECENT);
        store.limit_cache(0);
        store.archive(10);
        let loads = Loads::default();
        let read = || async {
            let (mut backup, mut values) = (store.back_up(), Values::deferred());
            assert!(backup.step_with(&store, 1000, &mut values).is_ready());
            assert!(backup.step_with(&store, 1000, &mut values).is_pending());
            loads.load(&mut values).await.unwrap();
            backup.step_with(&store, 1000, &mut values).is_ready()
        };
        let finished = futures_util::future::join_all((0..READS).map(|_| read())).await;
        assert_eq!(finished, [true; READS]);
    }
}
