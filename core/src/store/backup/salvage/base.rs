//! Loads the store that the WAL is replayed on.
//!
//! Complete rows load as they do at startup. Otherwise the history has gaps, so each key keeps only
//! its newest readable version.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::inventory::{Hole, Location, Selection};
use super::replay::{REPLACEMENT_LEASE, State, action_of, changes_auth, puts_of};
use super::{Files, list, span};
use crate::store::backup::restore::RECENT;
use crate::store::mvcc::View;
use crate::store::rows::{Position, RowKey};
use crate::store::{Archive, Damage, Loader, Revision, pair_at, pair_key, position_key};
use crate::types::{Index, LeaseId, LogId};
use crate::wal::Extracted;

/// The values of the loaded store.
#[derive(Debug)]
struct FileValues {
    rows: Vec<(Box<[u8]>, Location)>,
    files: Arc<dyn Files>,
    revision: i64,
}

/// The result of a pass over incomplete records.
#[derive(Default)]
struct Survey {
    /// The indexes of the rows that are the newest version of a live key, in order.
    live: Vec<usize>,
    leases: BTreeSet<LeaseId>,
    /// The ranges of uncompacted revisions without any record.
    missing: Vec<(i64, i64)>,
    revision: i64,
    newest_put: Option<Bytes>,
}

pub(super) fn load(
    selection: Selection,
    log: &Extracted,
    files: Arc<dyn Files>,
) -> Result<State, Damage> {
    let mut loader = Loader::new().caching(RECENT, RECENT.bytes);
    let mut state = State::default();
    if selection.is_complete {
        for (key, location) in &selection.rows {
            loader.row(key, &location.read(key, &*files)?)?;
        }
        state.store = loader.finish()?;
        if !log.covers(state.store.applied.index, log.base.index) {
            state.losses.extend(selection.holes.iter().map(Hole::describe));
        }
    } else {
        let survey = Survey::read(&selection, &*files)?;
        report(&selection, &survey, &mut state);
        load_latest(loader, &selection, &survey, &*files, &mut state)?;
        state.store.applied = match selection.applied {
            Some(applied) => applied,
            None => estimate_applied(&selection, &survey, log, &mut state)?,
        };
    }
    let values = FileValues { rows: selection.rows, files, revision: state.store.revision() };
    state.store.archive_in(Arc::new(values), RECENT);
    Ok(state)
}

fn report(selection: &Selection, survey: &Survey, state: &mut State) {
    let Selection { rows, holes, position, applied, .. } = selection;
    state.losses.extend(holes.iter().map(Hole::describe));
    let has_position = *applied == Some(position.applied);
    let in_hole = |key: Bytes| holes.iter().any(|hole| hole.contains(&key));
    // Without the position, a missing revision may just have been compacted.
    let is_explained = if has_position {
        let mut firsts = survey.missing.iter().map(|(main, _)| Revision { main: *main, sub: 0 });
        !holes.is_empty() && firsts.all(|at| in_hole(pair_key(at)))
    } else {
        in_hole(position_key())
    };
    if has_position && !survey.missing.is_empty() {
        let revisions = list(survey.missing.iter().map(span));
        state.losses.push(format!("the changes of revision {revisions} are missing"));
    }
    if !is_explained {
        let reason = String::from("the backend lacks unknown rows: a file is missing or truncated");
        state.losses.push(reason.clone());
        state.doubt_auth(reason);
    }
    let has_auth = rows.iter().any(|(key, _)| matches!(key.first(), Some(b'r'..=b'u')));
    let hides_auth = |hole: &&Hole| match has_auth {
        true => hole.overlaps(b'r', b'u'),
        false => hole.contains(Hole::AUTH_STATE) && !hole.lacks_auth_state,
    };
    if let Some(hole) = holes.iter().find(hides_auth) {
        state.doubt_auth(format!("{} may have contained users or roles", hole.place));
    }
    state.may_lack_leases = !is_explained || holes.iter().any(|hole| hole.overlaps(b'l', b'l'));
    state.is_revision_unknown = !has_position;
    state.is_incomplete = true;
}

fn load_latest(
    loader: Loader,
    selection: &Selection,
    survey: &Survey,
    files: &dyn Files,
    state: &mut State,
) -> Result<(), Damage> {
    let mut loader = loader.with_position(Position {
        // Leases may be newer than an outdated position.
        applied: LogId { index: Index(u64::MAX), ..selection.position.applied },
        revision: survey.revision,
        compacted: Some(survey.revision),
        removed: None,
        ..selection.position
    });
    for (key, location) in survey.live.iter().map(|row| &selection.rows[*row]) {
        loader.row(key, &location.read(key, files)?)?;
    }
    let mut others = BTreeMap::new();
    for (key, location) in &selection.rows {
        let is_kept = match RowKey::parse(key)? {
            RowKey::Lease(_) | RowKey::Members => true,
            // An alarm that was disarmed in a hole would reject the replayed writes.
            RowKey::Alarm(_) => !selection.holes.iter().any(|hole| hole.contains(key)),
            RowKey::Role(_) | RowKey::Auth | RowKey::User(_) => state.auth_doubt.is_none(),
            RowKey::V2Node(_) => {
                state.lacks_v2_keys = true;
                false
            }
            RowKey::Position | RowKey::Record(..) | RowKey::Version | RowKey::V2Event(_) => false,
        };
        if is_kept {
            let value = Bytes::copy_from_slice(&location.read(key, files)?);
            others.insert(Bytes::copy_from_slice(key), value);
        }
    }
    for lease in &survey.leases {
        let row = REPLACEMENT_LEASE.row(*lease);
        others.entry(row.key).or_insert_with(|| {
            state.replaced_leases.insert(*lease);
            row.value.unwrap_or_default()
        });
    }
    others.iter().try_for_each(|(key, value)| loader.row(key, value))?;
    state.store = loader.finish()?;
    Ok(())
}

/// Chooses where to resume the WAL if the position is lost: after the entry that wrote the newest
/// value, if that is unambiguous, or else after the last entry that is known to be applied.
fn estimate_applied(
    selection: &Selection,
    survey: &Survey,
    log: &Extracted,
    state: &mut State,
) -> Result<LogId, Damage> {
    let known = core::cmp::max_by_key(selection.position.applied, log.base, |id| id.index);
    let newest = survey.newest_put.as_deref().and_then(View::parse).unwrap_or_default();
    let mut writers = Vec::new();
    for (index, entry) in log.entries.range(known.index.next()..) {
        let Some(action) = action_of(entry)? else { continue };
        if changes_auth(&action) {
            state.doubt_auth(format!("it is unknown whether entry {} was applied", index.0));
        }
        if puts_of(&action).iter().any(|put| put.key == newest.key && put.value == newest.value) {
            writers.push(entry.id());
        }
    }
    let applied = match writers[..] {
        [only] if log.covers(known.index, only.index) => only,
        _ => known,
    };
    state.losses.push(format!(
        "the backend's applied index is unreadable, and was estimated as {}: writes may have been \
         repeated or skipped",
        applied.index.0
    ));
    Ok(applied)
}

impl Survey {
    fn read(selection: &Selection, files: &dyn Files) -> Result<Self, Damage> {
        let revision = selection.position.compacted.unwrap_or(1).max(1);
        let mut survey = Self { revision, ..Self::default() };
        let mut live = BTreeMap::<Box<[u8]>, _>::new();
        for (row, (key, location)) in selection.rows.iter().enumerate() {
            let RowKey::Record(at, _) = RowKey::parse(key)? else { continue };
            let value = location.read(key, files)?;
            let view = View::parse(&value).ok_or_else(|| Damage::row(key, "is not a record"))?;
            survey.skip_through(at.main - 1);
            survey.revision = survey.revision.max(at.main);
            if view.is_tombstone() {
                live.remove(view.key);
            } else {
                live.insert(view.key.into(), (row, view.lease));
                survey.newest_put = Some(value);
            }
        }
        survey.skip_through(selection.position.revision);
        for (row, lease) in live.into_values() {
            survey.live.push(row);
            survey.leases.extend((lease != 0).then_some(LeaseId(lease)));
        }
        survey.live.sort_unstable();
        Ok(survey)
    }

    fn skip_through(&mut self, revision: i64) {
        if revision > self.revision {
            self.missing.push((self.revision + 1, revision));
            self.revision = revision;
        }
    }
}

impl Archive for FileValues {
    fn written(&self) -> i64 {
        self.revision
    }

    fn read(&self, from: Revision, _: usize) -> Vec<(Revision, Bytes)> {
        let wanted = pair_key(from);
        let (key, location) = &self.rows[self.rows.partition_point(|row| *row.0 < *wanted)];
        assert_eq!(pair_at(key), Some(from), "the store was loaded from these rows");
        let value = location.read(key, &*self.files);
        alloc::vec![(from, value.unwrap_or_else(|error| self.files.abort(error)))]
    }
}
