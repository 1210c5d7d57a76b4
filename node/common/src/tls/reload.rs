//! A value that is loaded from files, and reloaded when one of them changes.
//!
//! If a reload fails, the old value stays in use, and every later check retries. The error is
//! logged once per change. A certificate that is partly written, replaced before its key, or not
//! yet readable is therefore harmless.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The minimum time between checks of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A file's inode, size and modification time.
type Stamp = Option<(u64, u64, i64, i64)>;

/// A value with the function that loads it.
pub struct Reloaded<T> {
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    stamps: Vec<Stamp>,
    /// Whether the last reload failed.
    has_failed: bool,
    last_check: Instant,
}

impl<T> Reloaded<T> {
    /// Loads the initial value.
    pub fn new(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        // Before the files are read, so that no change is missed.
        let (stamps, last_check) = (stamps(&files), Instant::now());
        let state =
            Mutex::new(State { value: Arc::new(load()?), stamps, has_failed: false, last_check });
        Ok(Self { files, load: Box::new(load), state })
    }

    /// Returns the value, reloading it first if necessary.
    pub fn get(&self) -> Arc<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.last_check.elapsed() >= CHECK_INTERVAL {
            state.last_check = Instant::now();
            self.reload_if_needed(&mut state);
        }
        Arc::clone(&state.value)
    }

    fn reload_if_needed(&self, state: &mut State<T>) {
        let before = std::mem::replace(&mut state.stamps, stamps(&self.files));
        let has_changed = before != state.stamps;
        if !has_changed && !state.has_failed {
            return;
        }
        let loaded = (self.load)();
        state.has_failed = loaded.is_err();
        match loaded {
            Ok(value) => {
                state.value = Arc::new(value);
                tracing::info!("reloaded the TLS certificates");
            }
            Err(error) if has_changed => {
                tracing::warn!(
                    "cannot reload the TLS certificates, keeping the previous ones: {error}"
                );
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
    use std::sync::atomic::{AtomicU32, Ordering};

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
        let reloaded = Reloaded::new(vec![file.path().to_owned()], load).unwrap();
        std::fs::write(file.path(), "new").unwrap();
        let reload = || {
            let mut state = reloaded.state.lock().unwrap();
            reloaded.reload_if_needed(&mut state);
            *state.value
        };
        assert_eq!([reload(), reload(), reload()], [0, 2, 2]);
    }
}
