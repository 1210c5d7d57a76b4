//! Checks events against reads that show the key unchanged. This detects a spurious event for an
//! indeterminate write.
//!
//! ```text
//! watch a    put a=y, revision 5
//! get a      at revision 5: nothing      or      at revision 9: a=x of revision 3
//! ```

use std::collections::{BTreeMap, HashMap, HashSet};

use super::messages::{CheckedWatch, Named};
use super::{Evidence, Fault, Guarantee};
use crate::history::{
    EventKind, Exchange, History, OpNumber, RangeRequest, RangeResponse, Response, Revision,
    WatchEvent,
};

/// An index of the successful reads.
#[derive(Default)]
pub(super) struct Reads<'h> {
    /// The reads of each revision.
    at: HashMap<Revision, Vec<(OpNumber, &'h RangeRequest, &'h RangeResponse)>>,
    /// For each key and mod revision, the latest revision at which it was read, and that read.
    lasted: BTreeMap<(&'h [u8], Revision), (Revision, OpNumber)>,
    /// The events that were already checked for any watch: key, revision, and whether it is a put.
    checked: HashSet<(&'h [u8], Revision, bool)>,
}

impl<'h> Reads<'h> {
    pub(super) fn new(history: &'h History) -> Self {
        let mut reads = Self::default();
        for operation in history.operations() {
            // A read inside a writing transaction may see a partial revision.
            let told = operation.response().filter(|told| told.made().is_none());
            let Some(present) = told.map(Response::revision) else { continue };
            for part in operation.parts() {
                let Exchange::Range(asked, told) = part else { continue };
                let (at, by) = (asked.revision.unwrap_or(present), operation.number);
                reads.at.entry(at).or_default().push((by, asked, told));
                for pair in &told.kvs {
                    let lasted = reads.lasted.entry((&pair.key, pair.mod_revision));
                    let lasted = lasted.or_insert((at, by));
                    *lasted = (at, by).max(*lasted);
                }
            }
        }
        reads
    }

    /// Returns a read that contradicts an event, and what it found. If the key `may_repeat`, the
    /// same revision may have deleted it again.
    fn against(&self, event: &'h WatchEvent, may_repeat: bool) -> Option<(OpNumber, String)> {
        let (key, revision) = (&event.kv.key[..], event.revision());
        let earlier = self.lasted.range((key, Revision(i64::MIN))..(key, revision)).next_back();
        if let Some(((_, put), (at, by))) = earlier.filter(|(_, (at, _))| *at >= revision) {
            return Some((*by, format!("mod revision {} at revision {}", put.0, at.0)));
        }
        let must_exist = event.kind == EventKind::Put && !may_repeat;
        let mut reads = self.at.get(&revision).filter(|_| must_exist)?.iter();
        let (by, ..) = reads.find(|(_, asked, told)| asked.misses(told, key))?;
        Some((*by, "no such key at that revision".to_owned()))
    }
}

pub(super) fn check<'h>(
    checked: &CheckedWatch<'h>,
    reads: &mut Reads<'h>,
) -> Result<(), Box<Fault>> {
    for (message, event) in checked.events.iter().copied() {
        let is_new =
            reads.checked.insert((&event.kv.key, event.revision(), event.kind == EventKind::Put));
        if is_new && let Some((by, shown)) = reads.against(event, checked.may_repeat(&event.kv.key))
        {
            let (watch, at) = (checked.watch.number, checked.watch.messages[message].at);
            let (guarantee, evidence) = (Guarantee::Content, Evidence::Operation(by));
            let what = format!("{}, but operation {} found {shown}", Named(event), by.0);
            return Err(Box::new(Fault { guarantee, watch, message, at, evidence, what }));
        }
    }
    Ok(())
}
