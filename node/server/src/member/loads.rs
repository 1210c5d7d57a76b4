//! Reads evicted values for clients, without holding the store or a runtime worker.
//!
//! The core's [`LoadQueue`] decides when a blocking thread starts, and which load it runs.

use std::mem;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_common::descriptors;
use quorate_core::api::Unavailable;
use quorate_core::store::{CacheBypass, LoadQueue, Values};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::StoreMut;
use crate::supervisor::PanicGuard;

type Queue = LoadQueue<(Values, oneshot::Sender<Values>)>;

/// The loads of one member's clients.
pub(crate) struct ValueLoader {
    queue: Arc<Mutex<Queue>>,
    bypass: CacheBypass,
    /// The values of responses that were in memory, and those that were loaded.
    pub hits: AtomicU64,
    pub misses: AtomicU64,
}

impl Default for ValueLoader {
    fn default() -> Self {
        // Each thread may have a table open.
        let threads = NonZeroUsize::new(descriptors::shares().table_reads());
        let queue = Arc::new(Mutex::new(Queue::new(threads.unwrap_or(NonZeroUsize::MIN))));
        Self {
            queue,
            bypass: CacheBypass::default(),
            hits: AtomicU64::default(),
            misses: AtomicU64::default(),
        }
    }
}

impl ValueLoader {
    /// Loads the values that the last step requested.
    pub(crate) async fn load(&self, values: &mut Values) -> Result<(), Unavailable> {
        let (reply, mut loaded) = oneshot::channel();
        let mut queued = Some(self.queue.lock().push((mem::take(values), reply)));
        let result = loop {
            let Some(load) = queued else { break loaded.await };
            if load.starts_thread {
                self.start_thread();
            }
            match timeout(load.retry_after, &mut loaded).await {
                Ok(result) => break result,
                Err(_) => queued = self.queue.lock().retry(load),
            }
        };
        // A failed read has stopped the member.
        *values = result.map_err(|_| Unavailable::Stopped)?;
        Ok(())
    }

    /// Loads a value that a slow client had to release, after all other loads.
    pub(crate) async fn load_again(&self, values: &mut Values) -> Result<(), Unavailable> {
        self.misses.fetch_add(values.requested().count() as u64, Ordering::Relaxed);
        let (reply, loaded) = oneshot::channel();
        if self.queue.lock().push_repeated((mem::take(values), reply)) {
            self.start_thread();
        }
        *values = loaded.await.map_err(|_| Unavailable::Stopped)?;
        Ok(())
    }

    fn start_thread(&self) {
        let queue = Arc::clone(&self.queue);
        tokio::task::spawn_blocking(move || serve(&queue));
    }

    /// Counts the values that a response has found in memory.
    pub(crate) fn count_hits(&self, values: &mut Values) {
        let hits = values.take_hits();
        if hits > 0 {
            self.hits.fetch_add(hits.into(), Ordering::Relaxed);
        }
    }

    /// Offers loaded values to the cache, if `try_lock` finds the store free.
    pub(crate) fn offer<'a>(
        &self,
        values: &Values,
        try_lock: impl FnOnce() -> Option<StoreMut<'a>>,
    ) {
        self.bypass.offer(values, || try_lock().map(|mut store| store.cache(values)));
    }
}

/// Runs loads until none is waiting.
fn serve(queue: &Mutex<Queue>) {
    let _guard = PanicGuard;
    loop {
        let Some((mut values, reply)) = queue.lock().take() else { return };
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
        let loads = ValueLoader::default();
        let read = || async {
            let (mut backup, mut values) = (store.back_up(), Values::deferred());
            assert!(backup.step(&store, 1000, &mut values).is_ready());
            assert!(backup.step(&store, 1000, &mut values).is_pending());
            loads.load(&mut values).await.unwrap();
            backup.step(&store, 1000, &mut values).is_ready()
        };
        let finished = futures_util::future::join_all((0..READS).map(|_| read())).await;
        assert_eq!(finished, [true; READS]);
    }
}
