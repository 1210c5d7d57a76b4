//! `archive export`: saves an archived state as an ordinary backup.
//!
//! It saves nothing if the requested state is known to be lost or forked, even though an older one
//! or another history's is within reach. The error says how to request that one.

use std::path::Path;

use quorate_client::failure::Failure;
use quorate_common::to_stderr;
use quorate_core::archive::{
    Catalog, Generation, GenerationId, Reports, Restored, Restorer, Target, Warning,
};

use super::reader::Reader;
use super::{timestamp, verify};
use crate::partial_file::PartialFile;
use crate::utl::{failed, offline};

pub(crate) fn export(mut reader: Reader, target: Target, file: &Path) -> Result<(), Failure> {
    // A path that cannot be written should fail before a long replay.
    if file.exists() && !file.is_file() {
        return Err(failed(format!("{} exists, but is not a regular file", file.display())));
    }
    drop(PartialFile::create(file)?);
    let catalog = reader.catalog()?;
    let mut restorer = Restorer::new(catalog.clone(), &mut reader);
    // This may load other states, which should not be in memory along with the restored one.
    let forks = match target {
        Target::Latest | Target::Time(_) => restorer.forks().map_err(failed)?,
        // The restore fails if several histories have that revision.
        Target::Revision(_) => Vec::new(),
    };
    let restored = restorer.restore(target).map_err(failed)?;
    let has_begun = |id| has_begun(&catalog, id, target);
    if let Some((one, other)) = forks.into_iter().find(|it| has_begun(it.0) && has_begun(it.1)) {
        return Err(failed(format!(
            "the archive holds several histories, such as those of generations {one} and {other}; \
             see `archive list`, and choose one with --generation"
        )));
    }
    for warning in &restored.warnings {
        to_stderr!("Warning: {warning}");
    }
    if let Some(disagreement) = restored.disagreement {
        to_stderr!("Warning: {disagreement}");
    }
    let (keys, revision) = (restored.store.keys(), restored.mark.revision);
    if let Some(loss) = find_later_loss(reader, &catalog, target, &restored) {
        return Err(failed(format!(
            "the last revision within reach is {revision}; to export it, use --revision {revision}. \
             Later {loss}"
        )));
    }
    let (time, id) = (timestamp(restored.mark), restored.generation);
    to_stderr!("Saving {keys} keys at revision {revision}, as of {time}, from generation {id}");
    offline::save_store(&restored.store, file)
}

/// Whether a generation had begun at the requested time. A later fork does not affect that state.
fn has_begun(catalog: &Catalog, id: GenerationId, target: Target) -> bool {
    let Target::Time(time) = target else { return true };
    let generation = catalog.generations().iter().find(|it| it.id() == id);
    generation.and_then(Generation::range).is_some_and(|(first, _)| first.unix_ms <= time)
}

/// Describes entries after the restored state that are out of reach, and may belong to `target`.
///
/// A restore never needs this evidence, so a failure to read it neither delays nor fails an export.
fn find_later_loss(
    mut reader: Reader,
    catalog: &Catalog,
    target: Target,
    restored: &Restored,
) -> Option<String> {
    let mut ends = catalog.generations().iter().filter_map(Generation::range);
    let is_past_the_end = match target {
        Target::Latest => true,
        Target::Time(time) => {
            time > restored.mark.unix_ms
                && ends.all(|(_, end)| end.id.index <= restored.mark.id.index)
        }
        Target::Revision(_) => false,
    };
    if !is_past_the_end {
        return None;
    }
    reader.stop_retrying();
    let reports = Reports::read(catalog, &mut reader);
    if let Ok(Some(loss)) = verify::find_loss(&mut reader, catalog, &reports) {
        return Some(loss);
    }
    for warning in &restored.warnings {
        // In a running cluster, such a generation may only have been the first to upload them.
        if let Warning::Unfinished(_, revision) = warning
            && !reader.catalog().is_ok_and(|current| reaches(&current, *revision))
        {
            return Some(format!("entries cannot be restored: {warning}"));
        }
    }
    None
}

fn reaches(catalog: &Catalog, revision: i64) -> bool {
    let mut ends = catalog.generations().iter().filter_map(Generation::range);
    ends.any(|(_, end)| end.revision >= revision)
}
