//! Blocking access to an archive, with read-ahead, retries and progress.

use std::collections::VecDeque;
use std::time::{Duration, Instant};
use std::{io, thread};

use bytes::Bytes;
use indicatif::ProgressBar;
use quorate_client::destination::{Destination, is_transient};
use quorate_client::failure::{Exit, Failure};
use quorate_common::runtime::runtime;
use quorate_common::{go, to_stderr};
use quorate_core::archive::{
    CLOCK, Catalog, GenerationId, Listed, ReadDecision, ReadRetry, Report, Source,
};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::Selection;
use crate::progress;
use crate::utl::failed;

/// The S3 client's own quick retries, for the commands that are cheap to repeat.
const RETRIES: usize = 5;
/// Most segments are small, so latency would dominate without concurrent reads.
const READ_AHEAD: usize = 8;
/// The time between progress lines when stderr is not a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_WARNING_INTERVAL: Duration = Duration::from_secs(15);

pub(crate) struct Reader {
    pub destination: Destination,
    pub generation: Option<GenerationId>,
    /// Whether an S3 object that cannot be read is an error, instead of being treated as missing.
    pub is_strict: bool,
    retry: Option<ReadRetry>,
    warned: Option<Instant>,
    runtime: Runtime,
    /// The announced reads, and the tasks of the first few.
    expected: VecDeque<String>,
    started: VecDeque<JoinHandle<io::Result<Option<Bytes>>>>,
    bar: ProgressBar,
    reported: Instant,
    /// Whether the end of the next replay gets a progress line.
    pub reports_end: bool,
}

impl Reader {
    pub(super) fn open(selection: &Selection) -> Result<Self, Failure> {
        Self::new(&selection.url, selection.generation, None)
    }

    /// Opens a reader that outlasts transient errors.
    pub(crate) fn for_restore(
        url: &str,
        generation: Option<GenerationId>,
    ) -> Result<Self, Failure> {
        Self::new(url, generation, Some(ReadRetry::default()))
    }

    fn new(
        url: &str,
        generation: Option<GenerationId>,
        retry: Option<ReadRetry>,
    ) -> Result<Self, Failure> {
        let invalid = |error| Failure::new(Exit::Arguments, format!("invalid archive: {error}"));
        let retries = if retry.is_some() { 0 } else { RETRIES };
        let destination = Destination::new(url, retries).map_err(invalid)?;
        destination.validate().map_err(invalid)?;
        for warning in destination.warnings() {
            to_stderr!("Warning: {warning}");
        }
        Ok(Self {
            destination,
            generation,
            is_strict: false,
            retry,
            warned: None,
            runtime: runtime("archive", 1).map_err(failed)?,
            expected: VecDeque::new(),
            started: VecDeque::new(),
            bar: ProgressBar::hidden(),
            reported: Instant::now(),
            reports_end: true,
        })
    }

    /// Makes transient errors fail at once.
    pub(super) fn stop_retrying(&mut self) {
        self.retry = None;
    }

    /// Runs a request to the destination.
    pub(crate) fn wait<T>(
        &self,
        request: impl Future<Output = io::Result<T>>,
    ) -> Result<T, Failure> {
        let result = self.runtime.block_on(request);
        result.map_err(|error| failed(format!("{}: {error}", self.destination)))
    }

    /// Repeats a request after transient errors. The outer error means that the destination is
    /// unavailable, and the inner one that only this request fails.
    fn with_retries<T>(
        &mut self,
        mut request: impl AsyncFnMut(&Destination) -> io::Result<T>,
    ) -> io::Result<io::Result<T>> {
        let Self { destination, runtime, retry, warned, bar, .. } = self;
        let clock = Instant::now();
        retry.iter_mut().for_each(ReadRetry::begin);
        loop {
            let started = clock.elapsed();
            let error = match runtime.block_on(request(destination)) {
                Err(error) if is_transient(&error) => error,
                result => return Ok(result),
            };
            let Some(retry) = retry else { return Err(error) };
            let probe =
                || !runtime.block_on(destination.get(CLOCK)).is_err_and(|it| is_transient(&it));
            let delay = match retry.on_failure(started, clock.elapsed(), probe) {
                ReadDecision::Retry(delay) => delay,
                ReadDecision::Skip => return Ok(Err(error)),
                ReadDecision::GiveUp => return Err(error),
            };
            if warned.is_none_or(|at| at.elapsed() >= RETRY_WARNING_INTERVAL) {
                bar.suspend(|| to_stderr!("Warning: retrying a request to {destination}: {error}"));
                *warned = Some(Instant::now());
            }
            thread::sleep(delay);
        }
    }

    /// Lists all objects.
    pub(super) fn list(&mut self) -> Result<Vec<Listed>, Failure> {
        let listing = self.with_retries(async |destination| destination.list("").await);
        listing.and_then(|it| it).map_err(|error| failed(format!("{}: {error}", self.destination)))
    }

    /// Lists the selected generations, and fails if there are none.
    pub(crate) fn catalog(&mut self) -> Result<Catalog, Failure> {
        let listing = self.list()?;
        let newest = listing.iter().map(|object| object.modified).max();
        let mut catalog = Catalog::new(listing);
        // A listing can miss a concurrent upload but include the next, which looks like a loss.
        if catalog.generations().iter().any(|generation| generation.defect().is_some()) {
            let is_wanted = |it: &Listed| Some(it.modified) <= newest || Report::is_name(&it.name);
            catalog = Catalog::new(self.list()?.into_iter().filter(is_wanted));
        }
        let url = &self.destination;
        if let all @ [first, ..] = catalog.unrecognized() {
            to_stderr!("Warning: ignored {} unrecognized objects, such as {first:?}", all.len());
        }
        if catalog.generations().is_empty() {
            return Err(failed(format!("no archive at {url}; expected a member's --backup-url")));
        }
        let Some(id) = self.generation else { return Ok(catalog) };
        catalog.only(id).ok_or_else(|| failed(format!("{url} has no generation {id}")))
    }

    /// Returns the task that reads `name`, if that is the next announced read.
    fn read_ahead(&mut self, name: &String) -> Option<JoinHandle<io::Result<Option<Bytes>>>> {
        if self.expected.front() != Some(name) {
            return None;
        }
        for name in self.expected.iter().take(READ_AHEAD).skip(self.started.len()) {
            let (destination, name) = (self.destination.clone(), name.clone());
            self.started.push_back(self.runtime.spawn(async move { destination.get(&name).await }));
        }
        self.expected.pop_front();
        self.started.pop_front()
    }

    fn advance(&mut self, bytes: u64) {
        self.bar.inc(bytes);
        let is_done = self.expected.is_empty();
        // A command may replay thousands of generations.
        let is_first = is_done && std::mem::take(&mut self.reports_end);
        if self.bar.is_hidden() && (is_first || self.reported.elapsed() >= REPORT_INTERVAL) {
            let total = self.bar.length().unwrap_or(0);
            to_stderr!("Read {} of {}", go::size(self.bar.position()), go::size(total));
            self.reported = Instant::now();
        }
        if is_done {
            self.bar.finish_and_clear();
        }
    }
}

impl Source for Reader {
    type Error = io::Error;

    fn read(&mut self, object: &Listed) -> io::Result<Option<Bytes>> {
        let name = &object.name;
        let mut task = self.read_ahead(name);
        let is_announced = task.is_some();
        let result = self.with_retries(async |destination| match task.take() {
            Some(task) => task.await?,
            None => destination.get(name).await,
        });
        let content = match result {
            Ok(Ok(content)) => content,
            // The fault is probably this object's, so another generation may replace it.
            Ok(Err(error)) if !self.is_strict || self.destination.directory().is_some() => {
                to_stderr!("Warning: cannot read {name}, so it is treated as missing: {error}");
                None
            }
            Ok(Err(error)) | Err(error) => {
                return Err(io::Error::other(format!("cannot read {name}: {error}")));
            }
        };
        if is_announced {
            self.advance(object.size);
        }
        Ok(content)
    }

    fn will_replay(&mut self, objects: &[&Listed]) {
        self.started.drain(..).for_each(|task| task.abort());
        self.expected = objects.iter().map(|object| object.name.clone()).collect();
        self.bar = progress::bar(0, progress::BYTES);
        self.bar.set_length(objects.iter().map(|object| object.size).fold(0, u64::saturating_add));
    }
}
