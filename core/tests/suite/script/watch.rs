//! The watch hub of a scripted member. Applied changes are queued until the `news` command
//! publishes them, and responses until `take` reads them. History fetches complete immediately.
//!
//! ```text
//!   apply --> news --news--> Hub --> streams --take--> Drained --> Hub
//!                             ^--fetch--> Store
//! ```

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;

use bytes::Bytes;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::member::Config;
use quorate_core::store::{Store, Values, Written};
use quorate_core::types::{Term, Ticks};
use quorate_core::watch::{
    Fetched, Hub, Message, Settings, StoreAccess, StreamId, WatchId, WatchInput, WatchOutput,
};

use super::{Words, number};

/// The commands that this module handles.
pub(crate) const VERBS: [&str; 7] =
    ["news", "skip", "watch", "unwatch", "progress", "take", "quiet"];

/// The hub, with its input and output queues.
pub(crate) struct Watches {
    hub: Hub,
    news: Vec<WatchInput>,
    streams: BTreeMap<StreamId, VecDeque<Message>>,
    lines: Vec<String>,
}

impl Watches {
    pub(crate) fn new(config: &Config, store: &Store) -> Self {
        let settings = Settings {
            cluster: config.cluster,
            member: config.raft.id,
            queue: 250,
            all_queues: usize::MAX,
            least_queue: 0,
            unread_requests: 20,
            message: 100,
            fragment: 120,
            fetch: 4,
            watchers_per_step: 100,
            progress: Ticks(60_000),
            leaderless: Ticks(3 * config.raft.election_timeout.0),
            seed: config.raft.seed,
        };
        let hub = Hub::new(settings, store.revision(), store.compact_revision());
        let (news, streams, lines) = (Vec::new(), BTreeMap::new(), Vec::new());
        let mut watches = Self { hub, news, streams, lines };
        watches.step(WatchInput::Leader { term: Term(2), known: true }, store);
        watches.lines.clear(); // Headers show no term in a trace.
        watches
    }

    /// Queues applied changes for the next `news` command.
    pub(crate) fn applied(&mut self, changes: Vec<Written>, store: &Store) {
        self.news.push(WatchInput::published(changes, store));
    }

    /// Queues a snapshot installation.
    pub(crate) fn installed(&mut self, store: &Store) {
        self.news.push(installed(store));
    }

    /// Runs one command, and returns its output.
    pub(crate) fn run(
        &mut self,
        verb: &str,
        words: &mut Words<'_>,
        store: &Store,
    ) -> Result<Vec<String>, String> {
        match verb {
            "news" => {
                let news = take(&mut self.news);
                news.into_iter().filter(affects_watchers).for_each(|news| self.step(news, store));
            }
            "skip" => {
                self.news.clear();
                self.step(installed(store), store);
            }
            "quiet" => {
                let minutes: u64 = number(words.next()?)?;
                self.step(WatchInput::Tick(Ticks(minutes * 6000)), store);
            }
            _ => self.run_stream(verb, words, store)?,
        }
        Ok(take(&mut self.lines))
    }

    fn run_stream(
        &mut self,
        verb: &str,
        words: &mut Words<'_>,
        store: &Store,
    ) -> Result<(), String> {
        let name = words.next()?;
        let stream = name.strip_prefix('s').ok_or(format!("{name:?} is no stream"))?;
        let stream = StreamId(number(stream)?);
        match verb {
            "watch" => {
                let request = request(words)?;
                if let Entry::Vacant(fresh) = self.streams.entry(stream) {
                    fresh.insert(VecDeque::new());
                    self.step(
                        WatchInput::Open {
                            stream,
                            needs_leader: false,
                            subject: Subject::Anonymous,
                        },
                        store,
                    );
                }
                self.step(WatchInput::now(store), store);
                self.step(WatchInput::Create(stream, request), store);
            }
            "unwatch" => {
                let id = WatchId(number(words.next()?)?);
                self.step(WatchInput::Cancel(stream, id), store);
            }
            "progress" => self.step(WatchInput::Progress(stream), store),
            _ => {
                let messages = words.count(usize::MAX)?;
                self.take(stream, messages, store)?;
            }
        }
        Ok(())
    }

    /// Reads the oldest messages of a stream.
    fn take(&mut self, stream: StreamId, limit: usize, store: &Store) -> Result<(), String> {
        let waiting = self.streams.get_mut(&stream).ok_or("there is no such stream")?;
        let taken = waiting.drain(..limit.min(waiting.len()));
        let bytes = taken.map(|message| message.encoded_len()).sum();
        self.step(WatchInput::Drained { stream, bytes }, store);
        Ok(())
    }

    fn step(&mut self, input: WatchInput, store: &Store) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.lines.push(input.to_string());
            let mut outputs = Vec::new();
            self.hub.step(input, &mut outputs);
            for output in outputs {
                self.lines.push(output.to_string());
                match output {
                    WatchOutput::Send(stream, message) => {
                        self.streams.entry(stream).or_default().push_back(message);
                    }
                    WatchOutput::End(stream, _) => drop(self.streams.remove(&stream)),
                    WatchOutput::Fetch(fetch) => {
                        let read =
                            store.read(fetch, &self.hub.audience(fetch), &mut Values::default());
                        let Fetched::Ready(history) = read else {
                            panic!("nothing is evicted: {read:?}")
                        };
                        inputs.push_back(history);
                    }
                }
            }
        }
    }
}

fn installed(store: &Store) -> WatchInput {
    WatchInput::Installed { revision: store.revision(), compacted: store.compact_revision() }
}

/// Returns false for an entry that neither changes a key nor compacts.
fn affects_watchers(news: &WatchInput) -> bool {
    match news {
        WatchInput::Published { changes, compacted, .. } => !changes.is_empty() || *compacted > 0,
        _ => true,
    }
}

/// Parses `key`, `first..end` or `first..`, followed by watch options.
fn request(words: &mut Words<'_>) -> Result<WatchCreateRequest, String> {
    let keys = words.next()?;
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let (key, range_end) = match keys.split_once("..") {
        Some((first, "")) => (bytes(first), bytes("\0")),
        Some((first, end)) => (bytes(first), bytes(end)),
        None => (bytes(keys), Bytes::new()),
    };
    let mut request = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
    while let Ok(word) = words.next() {
        match (word, word.split_once('=')) {
            (_, Some(("from", revision))) => request.start_revision = number(revision)?,
            (_, Some(("id", id))) => request.watch_id = number(id)?,
            ("prev-kv", _) => request.prev_kv = true,
            ("fragment", _) => request.fragment = true,
            ("notify", _) => request.progress_notify = true,
            ("no-put", _) => request.filters.push(0),
            ("no-delete", _) => request.filters.push(1),
            (unknown, _) => return Err(format!("{unknown:?} is not a watch option")),
        }
    }
    Ok(request)
}
