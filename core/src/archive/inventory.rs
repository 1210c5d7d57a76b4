//! Sums up a generation's acknowledged objects, so that a listing reveals a loss or a truncation.

use alloc::string::String;

use super::format::Upload;
use super::interface::Listed;

#[derive(Clone, Debug, Default)]
pub(super) struct Inventory {
    pub objects: u32,
    bytes: u64,
    /// Once the base is complete, every further object has a greater name.
    last_name: String,
}

impl Inventory {
    pub(crate) fn add(&mut self, upload: &Upload) {
        self.objects += 1;
        self.bytes += upload.size() as u64;
        self.last_name = upload.name().max(core::mem::take(&mut self.last_name));
    }

    /// Whether a listing that began later has all these bytes. It parses no name, because apply
    /// waits for the archiver.
    pub(crate) fn is_in(&self, listing: &[Listed]) -> bool {
        let is_ours = |it: &&Listed| it.name <= self.last_name && has_object_extension(&it.name);
        let sizes = listing.iter().filter(is_ours).map(|it| it.size);
        sizes.fold(0, u64::saturating_add) >= self.bytes
    }
}

fn has_object_extension(name: &str) -> bool {
    matches!(name.split_once('.'), Some((_, "part" | "last" | "seg" | "early")))
}
