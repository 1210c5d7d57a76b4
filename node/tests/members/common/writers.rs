//! Background writers that record which of their puts were acknowledged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::Client;

/// The pause after a failed put.
const BACKOFF: Duration = Duration::from_millis(20);

/// A set of running writers.
pub(crate) struct Writers {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<Vec<String>>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Writers {
    /// Starts one writer per client. Each puts `value` under a series of unique keys, with `pause`
    /// between puts.
    pub(crate) fn start(
        clients: impl IntoIterator<Item = Client>,
        value: &str,
        pause: Duration,
    ) -> Self {
        let (stop, acknowledged) = (Arc::default(), Arc::default());
        let start = |(writer, client): (usize, Client)| {
            let (stop, acknowledged) = (Arc::clone(&stop), Arc::clone(&acknowledged));
            tokio::spawn(write(client, writer, value.to_owned(), pause, stop, acknowledged))
        };
        let tasks = clients.into_iter().enumerate().map(start).collect();
        Self { stop, acknowledged, tasks }
    }

    /// Returns the number of acknowledged puts so far.
    pub(crate) fn count(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    /// Stops the writers, and returns the acknowledged keys.
    pub(crate) async fn stop(self) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
        std::mem::take(&mut self.acknowledged.lock().unwrap())
    }
}

async fn write(
    client: Client,
    writer: usize,
    value: String,
    pause: Duration,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<Vec<String>>>,
) {
    for n in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("{writer}/{n}");
        match client.put(&key, &value).await {
            Ok(_) => acknowledged.lock().unwrap().push(key),
            Err(_) => sleep(BACKOFF).await,
        }
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
}
