//! Checks events against reads that show the key unchanged. This detects a spurious event for an
//! indeterminate write.
//!
//! ```text
//! watch a    put a=y, revision 5
//! get a      at revision 5: nothing      or      at revision 9: a=x of revision 3
//! ```

use std::collections::{BTreeMap, HashMap, HashSet};

use super::messages::{CheckedWatch, EventSummary};
use super::{Evidence, Fault, Guarantee};
use crate::history::{
    EventKind, Exchange, History, OpNumber, RangeRequest, RangeResponse, Response, Revision,
    WatchEvent,
};

/// An index of the successful reads.
#[derive(Default)]
pub(super) struct Reads<'h> {
    /// The reads of each revision.
    by_revision: HashMap<Revision, Vec<(OpNumber, &'h RangeRequest, &'h RangeResponse)>>,
    /// For each key and mod revision, the latest revision at which it was read, and that read.
    last_seen: BTreeMap<(&'h [u8], Revision), (Revision, OpNumber)>,
    /// The events that were already checked for any watch: key, revision, and whether it is a put.
    checked: HashSet<(&'h [u8], Revision, bool)>,
}

impl<'h> Reads<'h> {
    pub(super) fn new(history: &'h History) -> Self {
        let mut reads = Self::default();
        for operation in history.operations() {
            // A read inside a writing transaction may see a partial revision.
            let response =
                operation.response().filter(|response| response.written_revision().is_none());
            let Some(current) = response.map(Response::revision) else { continue };
            for part in operation.parts() {
                let Exchange::Range(request, response) = part else { continue };
                let (at, reader) = (request.revision.unwrap_or(current), operation.number);
                reads.by_revision.entry(at).or_default().push((reader, request, response));
                for kv in &response.kvs {
                    let last_seen = reads.last_seen.entry((&kv.key, kv.mod_revision));
                    let last_seen = last_seen.or_insert((at, reader));
                    *last_seen = (at, reader).max(*last_seen);
                }
            }
        }
        reads
    }

    /// Returns a read that contradicts an event, and what it found. If the key `may_repeat`, the
    /// same revision may have deleted it again.
    fn contradicting_read(
        &self,
        event: &'h WatchEvent,
        may_repeat: bool,
    ) -> Option<(OpNumber, String)> {
        let (key, revision) = (&event.kv.key[..], event.revision());
        let earlier = self.last_seen.range((key, Revision(i64::MIN))..(key, revision)).next_back();
        if let Some(((_, put), (at, reader))) = earlier.filter(|(_, (at, _))| *at >= revision) {
            return Some((*reader, format!("mod revision {} at revision {}", put.0, at.0)));
        }
        let must_exist = event.kind == EventKind::Put && !may_repeat;
        let mut reads = self.by_revision.get(&revision).filter(|_| must_exist)?.iter();
        let (reader, ..) =
            reads.find(|(_, request, response)| request.proves_absent(response, key))?;
        Some((*reader, "no such key at that revision".to_owned()))
    }
}

pub(super) fn check<'h>(
    checked: &CheckedWatch<'h>,
    reads: &mut Reads<'h>,
) -> Result<(), Box<Fault>> {
    for (message, event) in checked.events.iter().copied() {
        let is_new =
            reads.checked.insert((&event.kv.key, event.revision(), event.kind == EventKind::Put));
        if is_new
            && let Some((reader, found)) =
                reads.contradicting_read(event, checked.may_repeat(&event.kv.key))
        {
            let (watch, at) = (checked.watch.number, checked.watch.messages[message].at);
            let (guarantee, evidence) = (Guarantee::Content, Evidence::Operation(reader));
            let what = format!("{}, but operation {} found {found}", EventSummary(event), reader.0);
            return Err(Box::new(Fault { guarantee, watch, message, at, evidence, what }));
        }
    }
    Ok(())
}
