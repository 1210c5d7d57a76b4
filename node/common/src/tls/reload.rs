//! A value that is loaded from files, and reloaded when one of them changes.
//!
//! If a reload fails, the old value stays in use, and every later check retries. The error is
//! logged once per change. A certificate that is partly written, replaced before its key, or not
//! yet readable is therefore harmless. So is a hung disk, which blocks only one background thread.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The minimum time between checks of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long the caller that starts a check waits for it.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// A file's inode, size and modification time.
type Stamp = Option<(u64, u64, i64, i64)>;

/// A value with the function that loads it.
pub(crate) struct Reloaded<T> {
    /// What the log calls it.
    name: &'static str,
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    value: Mutex<Arc<T>>,
    /// Whether the last reload failed.
    has_failed: AtomicBool,
    reloads: AtomicU64,
    /// Locked during a check.
    state: Arc<tokio::sync::Mutex<State>>,
}

struct State {
    stamps: Vec<Stamp>,
    last_check: Instant,
}

impl<T: Send + Sync + 'static> Reloaded<T> {
    /// Loads the initial value.
    pub(crate) fn new(
        name: &'static str,
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Arc<Self>, String> {
        // Before the files are read, so that no change is missed.
        let (stamps, last_check) = (stamps(&files), Instant::now());
        let state = Arc::new(State { stamps, last_check }.into());
        let value = Mutex::new(Arc::new(load()?));
        Ok(Arc::new(Self {
            name,
            files,
            load: Box::new(load),
            value,
            has_failed: false.into(),
            reloads: 0.into(),
            state,
        }))
    }

    /// Returns the value, reloading it first if necessary.
    pub(crate) async fn get(self: &Arc<Self>) -> Arc<T> {
        if let Ok(mut state) = Arc::clone(&self.state).try_lock_owned()
            && state.last_check.elapsed() >= CHECK_INTERVAL
        {
            state.last_check = Instant::now();
            let this = Arc::clone(self);
            let check = tokio::task::spawn_blocking(move || this.reload_if_needed(&mut state));
            let _ = tokio::time::timeout(CHECK_TIMEOUT, check).await;
        }
        self.current()
    }

    /// Returns the value as of the last [`Self::get`].
    pub(crate) fn current(&self) -> Arc<T> {
        Arc::clone(&self.value.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether the files were invalid at the last [`Self::get`].
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Returns how often the value was replaced.
    pub(crate) fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::Relaxed)
    }

    fn reload_if_needed(&self, state: &mut State) {
        let before = std::mem::replace(&mut state.stamps, stamps(&self.files));
        let has_changed = before != state.stamps;
        if !has_changed && !self.has_failed() {
            return;
        }
        let loaded = (self.load)();
        self.has_failed.store(loaded.is_err(), Ordering::Relaxed);
        match loaded {
            Ok(value) => {
                *self.value.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(value);
                self.reloads.fetch_add(1, Ordering::Relaxed);
                tracing::info!("reloaded the {}", self.name);
            }
            Err(error) if has_changed => {
                let name = self.name;
                tracing::warn!("cannot reload the {name}, keeping the previous ones: {error}");
            }
            Err(_) => {}
        }
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |path: &PathBuf| {
        let data = path.metadata().ok()?;
        Some((data.ino(), data.size(), data.mtime(), data.mtime_nsec()))
    };
    files.iter().map(stamp).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    /// Fixing a file's owner does not change its stamp.
    #[test]
    fn files_that_could_not_be_read_are_tried_again() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let attempts = AtomicU32::new(0);
        let load = move || match attempts.fetch_add(1, Ordering::Relaxed) {
            1 => Err("permission denied".to_owned()),
            attempt => Ok(attempt),
        };
        let reloaded = Reloaded::new("values", vec![file.path().to_owned()], load).unwrap();
        std::fs::write(file.path(), "new").unwrap();
        let reload = || {
            let mut state = reloaded.state.blocking_lock();
            reloaded.reload_if_needed(&mut state);
            **reloaded.value.lock().unwrap()
        };
        assert_eq!([reload(), reload(), reload()], [0, 2, 2]);
    }

    #[tokio::test]
    async fn the_old_value_stays_in_use_while_a_reload_hangs() {
        let (file, disk) =
            (tempfile::NamedTempFile::new().unwrap(), Arc::new(tokio::sync::Mutex::new(1)));
        let (files, shared) = (vec![file.path().to_owned()], Arc::clone(&disk));
        let new = || Reloaded::new("values", files, move || Ok(*shared.blocking_lock())).unwrap();
        let reloaded = tokio::task::spawn_blocking(new).await.unwrap();
        let mut hung = disk.lock().await;
        *hung = 2;
        std::fs::write(file.path(), "new").unwrap();
        reloaded.state.lock().await.last_check -= CHECK_INTERVAL;
        assert_eq!([*reloaded.get().await, *reloaded.get().await], [1, 1]);
        drop(hung);
        drop(reloaded.state.lock().await);
        assert_eq!(*reloaded.get().await, 2);
    }
}
