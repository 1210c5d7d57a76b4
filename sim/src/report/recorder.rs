//! Keeps the events of a run, for its summary and its page.

use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_timeline::Event;

use crate::base::trace::Reader;

/// What a run has reported so far.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    /// The events, in order.
    pub events: Vec<Event>,
    /// What was being handled, if a step has not finished. Otherwise it is empty.
    pub input: String,
}

/// Shares a recording between a run and the thread that reports it.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    recording: Arc<Mutex<Recording>>,
    echo: Option<fn(&Event)>,
}

impl Recorder {
    /// Creates a recorder that also passes each event to a function.
    #[must_use]
    pub fn with_echo(echo: fn(&Event)) -> Self {
        Self { echo: Some(echo), ..Self::default() }
    }

    /// Returns the reader for a run.
    #[must_use]
    pub fn reader(&self) -> Box<dyn Reader> {
        Box::new(self.clone())
    }

    /// Removes and returns what it has recorded.
    #[must_use]
    pub fn take(&self) -> Recording {
        std::mem::take(&mut self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Recording> {
        self.recording.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reader for Recorder {
    fn on_event(&mut self, event: Event) {
        if let Some(echo) = self.echo {
            echo(&event);
        }
        self.lock().events.push(event);
    }

    fn on_input(&mut self, input: fmt::Arguments<'_>) {
        let text = &mut self.lock().input;
        text.clear();
        // Writing into a string cannot fail.
        let _ = text.write_fmt(input);
    }
}
