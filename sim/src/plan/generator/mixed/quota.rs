//! A storage quota that a short run reaches.

use crate::base::time::MILLI;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::put;
use crate::plan::{Delete, Keys, Put, Request, RevisionRef};

/// No other client writes this key.
const KEY: u8 = 95;

pub(crate) fn lower(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.quota_bytes = draws.between(1000, 11_000);
    draft.plan.settings.manual_alarms = true;
}

/// Adds a client that repeatedly uses much of the quota, and frees it again.
pub(crate) fn fill_and_free(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.add_steady_client(draws, 200 * MILLI, request);
}

fn request(draws: &mut Draws, index: u32) -> Request {
    match index % 4 {
        0 => Request::Put(put(KEY, draws.pick(&[500, 1500, 3000]))),
        // This stores the value a second time.
        1 => Request::Put(Put { size: None, ..put(KEY, 0) }),
        2 => Request::Delete(Delete { keys: Keys::One(KEY), prev: false }),
        _ => Request::Compact { at: RevisionRef::Back(0), physical: true },
    }
}
