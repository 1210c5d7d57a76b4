//! `revert --archive`: reads the prefix at N and at M from an archive.
//!
//! ```text
//!   N ......... M ......... common revision ......... now
//!   |<---- the archive, without a gap --->|<- a watcher ->|
//! ```
//!
//! Both must have the same keyspace at the common revision. The cluster is read first, and watched
//! from then on, so it may compact during a long replay.

use std::collections::HashSet;
use std::time::{Duration, Instant};
use std::{fmt, iter, thread};

use bytes::Bytes;
use quorate_client::client::Client;
use quorate_client::failure::{Exit, Failure};
use quorate_common::to_stderr;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::archive::{Catalog, Generation, GenerationId, Restorer};
use quorate_core::store::{Step, Store};

use super::history::{Cursor, Deletes, History, is_compacted, latest_revision};
use super::proof::{Checkpoint, oldest_readable};
use crate::ctl::kv;
use crate::utl::archive::Reader;

/// Covers the default `--backup-max-lag` and one retried upload.
const LAG_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a compaction may overtake the reads from the cluster.
const MAX_RETRIES: usize = 10;
const PAGE_KEYS: i64 = 10_000;

/// The part of an archive that a revert needs.
#[derive(Clone)]
pub(crate) struct Query {
    pub url: String,
    pub generation: Option<GenerationId>,
    pub prefix: Vec<u8>,
    pub target: i64,
    pub through: i64,
}

/// The prefix at N and at M, and its keys that changed after M, up to the common revision.
#[derive(Default)]
struct Archived {
    before: Vec<KeyValue>,
    after: Vec<KeyValue>,
    changed: HashSet<Bytes>,
}

impl Query {
    /// Fails unless the archive is proven to be the cluster's history.
    pub(crate) async fn history<'a>(&self, client: &'a Client) -> Result<History<'a>, Failure> {
        // The oldest revision proves the most about N, and needs the least of the archive.
        let latest = latest_revision(client, &self.prefix).await?;
        let oldest = oldest_readable(client, self.target, latest).await.map_err(explain)?;
        let mut result = self.attempt(client, oldest).await;
        for _ in 0..MAX_RETRIES {
            if !result.as_ref().is_err_and(is_compacted) {
                break;
            }
            result = self.attempt(client, latest_revision(client, &self.prefix).await?).await;
        }
        result.map_err(explain)
    }

    async fn attempt<'a>(&self, client: &'a Client, oldest: i64) -> Result<History<'a>, Failure> {
        let mut common = oldest.max(self.through);
        let mut checkpoints = vec![Checkpoint::read(client, oldest).await?];
        if oldest < common {
            checkpoints.push(Checkpoint::read(client, common).await?);
        }
        if checkpoints.iter().all(|checkpoint| checkpoint.is_empty) {
            let latest =
                Checkpoint::read(client, latest_revision(client, &self.prefix).await?).await?;
            if latest.is_empty {
                to_stderr!(
                    "Warning: the cluster has no keys to compare; check that --archive is its \
                     --backup-url"
                );
            } else {
                common = latest.revision;
                checkpoints.push(latest);
            }
        }
        let mut deletes = Deletes::after(client, &self.prefix, common);
        deletes.catch_up(latest_revision(client, &self.prefix).await?).await?;
        let query = self.clone();
        let mut replay = tokio::task::spawn_blocking(move || query.replay(common, &checkpoints));
        let (archived, watched) = tokio::select! {
            archived = &mut replay => (archived, Ok(())),
            watched = deletes.follow() => (replay.await, watched),
        };
        let Archived { before, after, mut changed } = archived.map_err(failed)??;
        watched?;
        deletes.catch_up(latest_revision(client, &self.prefix).await?).await?;
        changed.extend(deletes.keys);
        let [before, after] = [before, after].map(|kvs| Cursor::loaded(client, kvs));
        // No compaction can remove the current revision, and each write has its own guard.
        Ok(History { before, after, now: Cursor::new(client, &self.prefix, 0), changed })
    }

    fn replay(&self, common: i64, checkpoints: &[Checkpoint]) -> Result<Archived, Failure> {
        let mut reader = Reader::for_restore(&self.url, None)?;
        let mut restorer =
            Restorer::new(wait_for(&mut reader, self.generation, common)?, &mut reader);
        let mut walk = restorer.walk(self.target).map_err(failed)?;
        let mut archived = Archived::default();
        for revision in self.target..=common {
            while walk.store().revision() < revision {
                walk.advance().map_err(failed)?.map_err(|end| {
                    failed(format!(
                        "the revert needs every entry up to revision {common}, but after revision \
                         {}, {end}. Nothing was changed; `quorate utl archive export` can still \
                         restore --rev",
                        revision - 1
                    ))
                })?;
            }
            let store = walk.store();
            let checkpoint = checkpoints.iter().find(|it| it.revision == revision);
            if checkpoint.is_some_and(|it| !it.matches(range(store, b"", revision))) {
                return Err(failed(format!(
                    "the archive is not this cluster's history: their keys differ at revision \
                     {revision}. Nothing was changed; use this cluster's --backup-url, without a \
                     namespace proxy, and choose --generation if the archive is forked"
                )));
            }
            self.collect(store, revision, &mut archived)?;
        }
        Ok(archived)
    }

    /// Reads a revision as soon as it is applied, because the next entry may compact it.
    fn collect(&self, store: &Store, revision: i64, into: &mut Archived) -> Result<(), Failure> {
        if revision == self.target {
            into.before = range(store, &self.prefix, revision).collect();
        }
        if revision == self.through {
            into.after = range(store, &self.prefix, revision).collect();
        }
        if revision > self.through {
            // Includes puts: a watcher can miss a delete at the compact revision, which matters
            // only for a key that was created after M.
            let note = |_, key: &[u8]| {
                if key.starts_with(&self.prefix) {
                    into.changed.insert(Bytes::copy_from_slice(key));
                }
                None
            };
            store.events(revision, revision, usize::MAX, note).map_err(failed)?;
        }
        Ok(())
    }
}

/// Lists the archive, or the history of `generation`, until it reaches `revision`.
fn wait_for(
    reader: &mut Reader,
    generation: Option<GenerationId>,
    revision: i64,
) -> Result<Catalog, Failure> {
    let mut since = None;
    loop {
        let mut catalog = reader.catalog()?;
        if let Some(id) = generation {
            let history = Restorer::new(catalog, reader).history_of(id).map_err(failed)?;
            catalog =
                history.ok_or_else(|| failed(format!("the archive has no generation {id}")))?;
        }
        let generations = catalog.generations();
        let ends = generations.iter().filter_map(Generation::range);
        if ends.map(|(_, end)| end.revision).max() >= Some(revision) {
            return Ok(catalog);
        }
        let since = since.get_or_insert_with(|| {
            to_stderr!("Waiting for the archive to reach revision {revision}");
            Instant::now()
        });
        if since.elapsed() < LAG_TIMEOUT {
            thread::sleep(POLL_INTERVAL);
        } else if generations.iter().any(|it| it.defect().is_some()) {
            // The replay uses another copy of the object, or names it.
            return Ok(catalog);
        } else {
            return Err(failed(format!(
                "the archive has not reached revision {revision}, so it cannot be compared with \
                 the cluster. Nothing was changed; check that the members archive to this URL, \
                 and that any --generation is theirs"
            )));
        }
    }
}

/// Reads a prefix in pages, at a revision that the store has.
fn range(store: &Store, prefix: &[u8], revision: i64) -> impl Iterator<Item = KeyValue> {
    let ((key, range_end), limit) = (kv::prefix(prefix), PAGE_KEYS);
    let mut request = RangeRequest { key, range_end, revision, limit, ..RangeRequest::default() };
    let pages = iter::from_fn(move || {
        let mut cursor = None;
        let page = loop {
            match store.range(&request, cursor, PAGE_KEYS as usize).expect("it has the revision") {
                Step::Done(page) => break page.kvs,
                Step::More(next) => cursor = Some(next),
            }
        };
        request.key = [&page.last()?.key, kv::ZERO].concat().into();
        Some(page)
    });
    pages.flatten()
}

fn explain(mut failure: Failure) -> Failure {
    if failure.text.contains("etcdserver: permission denied") {
        failure.text += "; --archive compares all keys, so it requires a user who can read them";
    } else if is_compacted(&failure) {
        failure.text += " while it was being read; pause compaction, and repeat the same command";
    }
    failure
}

fn failed(reason: impl fmt::Display) -> Failure {
    Failure::new(Exit::Error, reason.to_string())
}
