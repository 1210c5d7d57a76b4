//! `archive verify`: checks every object, and fails if anything is known to be lost or forked.

use std::collections::HashSet;
use std::time::Duration;

use quorate_client::failure::Failure;
use quorate_common::{clock, go};
use quorate_core::archive::{Catalog, Defect, Flaw, Generation, Report, Reports, Restorer, Source};

use super::list::{print_fork, print_gap};
use super::print_line;
use super::reader::Reader;
use crate::utl::failed;

pub(crate) fn verify(
    mut reader: Reader,
    replays: bool,
    max_age: Option<Duration>,
) -> Result<(), Failure> {
    let catalog = reader.catalog()?;
    // The age is that of the listing, however long the other checks take.
    let reports = Reports::read(&catalog, &mut reader);
    let age = reports.age(&catalog, clock::now().unsigned_abs());
    let loss = find_loss(&mut reader, &catalog, &reports)?;
    let (objects, defects) = check_objects(&mut reader, &catalog, replays)?;
    let (generations, gaps) = (catalog.generations(), catalog.entry_gaps());
    defects.iter().try_for_each(print_line)?;
    gaps.iter().try_for_each(print_gap)?;
    let forks = Restorer::new(catalog.clone(), &mut reader).forks().map_err(failed)?;
    forks.iter().try_for_each(print_fork)?;
    if let Some(age) = age {
        let age = go::duration(Duration::from_secs(age.as_secs()));
        print_line(format!("Age: {age} since the archive was last known to be current"))?;
    }
    if !defects.is_empty() {
        return Err(failed(format!("missing or corrupted objects: {}", defects.len())));
    }
    if generations.iter().all(|generation| generation.range().is_none()) {
        return Err(failed("nothing can be restored, because no base snapshot is complete"));
    }
    if !forks.is_empty() {
        return Err(failed(
            "the archive has a fork; give each cluster its own --backup-url, or remove the \
             generations of the history that you no longer need with `archive prune --generation`",
        ));
    }
    if !gaps.is_empty() {
        return Err(failed(format!(
            "gaps in the archive: {}; to accept the loss, remove the generations before them with \
             `archive prune --generation`. A former member's generations never expire, so a gap \
             follows them in time; `archive prune` removes those that no retention period needs",
            gaps.len()
        )));
    }
    if let Some(loss) = loss {
        return Err(failed(loss));
    }
    if let Some(name) = reports.unreadable.first() {
        return Err(failed(format!(
            "cannot read the member's report {name}, so the loss of the last entries would go \
             unnoticed; check its permissions, or delete it if it is corrupted"
        )));
    }
    check_age(age, max_age)?;
    let generations = generations.len();
    print_line(format!("The archive is intact (generations: {generations}, objects: {objects})"))
}

/// Describes the loss of the archive's last entries, if a member's report proves it.
pub(crate) fn find_loss(
    reader: &mut Reader,
    catalog: &Catalog,
    reports: &Reports,
) -> Result<Option<String>, Failure> {
    if reports.ahead_of(catalog).next().is_none() {
        return Ok(None);
    }
    // A report can be newer than the first listing.
    let catalog = reader.catalog()?;
    let describe = |(name, report): (_, Report)| format!("{} ({name})", report.identity.member);
    let members = Vec::from_iter(reports.ahead_of(&catalog).map(describe)).join(", ");
    Ok((!members.is_empty()).then(|| {
        format!(
            "entries are lost: these members have reported later entries than the archive has: \
             {members}. If such a member is gone, or to accept the loss, delete its report"
        )
    }))
}

/// Returns the number of objects that still exist, and the defects.
fn check_objects(
    reader: &mut Reader,
    catalog: &Catalog,
    replays: bool,
) -> Result<(usize, Vec<Defect>), Failure> {
    let generations = catalog.generations();
    let listed = generations.iter().flat_map(Generation::objects).map(|object| &object.listed);
    let (listed, mut defects) = (Vec::from_iter(listed), Vec::new());
    reader.will_replay(&listed);
    for generation in generations {
        for object in generation.objects() {
            if let Some(content) = reader.read(&object.listed).map_err(failed)? {
                defects.extend(object.verify(&content).err());
            } else {
                let (generation, object) = (generation.id(), object.listed.name.clone());
                defects.push(Defect { generation, object, flaw: Flaw::Missing });
            }
        }
    }
    if replays {
        defects.extend(Restorer::new(catalog.clone(), reader).replay_all().map_err(failed)?);
        let mut seen = HashSet::new();
        defects.retain(|defect| seen.insert(defect.object.clone()));
    }
    let missing = defects.iter().filter(|defect| defect.flaw == Flaw::Missing).count();
    // An object that has also left the listing has expired meanwhile.
    if missing > 0 {
        let names: HashSet<_> = reader.list()?.into_iter().map(|object| object.name).collect();
        defects.retain(|defect| defect.flaw != Flaw::Missing || names.contains(&defect.object));
    }
    let unlisted = generations.iter().filter_map(Generation::defect).cloned();
    Ok((listed.len() - missing, unlisted.chain(defects).collect()))
}

fn check_age(age: Option<Duration>, max_age: Option<Duration>) -> Result<(), Failure> {
    let unknown = "the archive's age is unknown: its times are in the future; check the clocks";
    match (age, max_age) {
        (Some(age), Some(max_age)) if age > max_age => Err(failed(format!(
            "the archive is stale: it is older than {}; check the members' logs and clocks",
            go::duration(max_age)
        ))),
        (Some(_), _) => Ok(()),
        (None, Some(_)) => Err(failed(unknown)),
        (None, None) => print_line(format!("Warning: {unknown}")),
    }
}
