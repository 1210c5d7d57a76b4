//! Loads evicted values for the watch hub, which must not wait for the disk.

use std::sync::mpsc::{Receiver, Sender, channel};

use quorate_core::store::Values;

use crate::supervisor::{fail_with, spawn};

/// A helper thread, which starts with the first load and exits when this is dropped.
#[derive(Default)]
pub(crate) struct Loader(Option<(Sender<Values>, Receiver<Values>)>);

impl Loader {
    /// Starts a load. The thread calls `wake` after each load.
    pub(crate) fn load(&mut self, values: Values, wake: impl Fn() + Send + 'static) {
        let (requests, _) = self.0.get_or_insert_with(|| {
            let ((requests, requested), (reply, loaded)) = (channel::<Values>(), channel());
            let started = spawn("hub-loader", move || {
                for mut values in requested {
                    values.load();
                    let _ = reply.send(values);
                    wake();
                }
            });
            started.unwrap_or_else(|error| fail_with(error));
            (requests, loaded)
        });
        let _ = requests.send(values); // This fails only if the member is stopping.
    }

    /// Returns the values of a finished load.
    pub(crate) fn take(&self) -> Option<Values> {
        self.0.as_ref()?.1.try_recv().ok()
    }
}
