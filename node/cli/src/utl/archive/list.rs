//! `archive list`: the restorable range of each generation, and the gaps and forks between them.

use quorate_client::failure::{Exit, Failure};
use quorate_common::go;
use quorate_core::archive::{Generation, GenerationId, Mark, Restorer};
use serde_json::{Value, json};

use super::reader::Reader;
use super::{print_line, timestamp};
use crate::output::{Format, render_table};
use crate::utl::{failed, print};

pub(crate) fn list(mut reader: Reader, format: Format) -> Result<(), Failure> {
    if matches!(format, Format::Fields | Format::Protobuf) {
        return Err(Failure::new(Exit::Feature, "archive list supports simple, table and json"));
    }
    let catalog = reader.catalog()?;
    reader.reports_end = false;
    let forks = Restorer::new(catalog.clone(), &mut reader).forks().map_err(failed)?;
    let (generations, gaps) = (catalog.generations(), catalog.gaps());
    if format == Format::Json {
        let gaps = gaps.iter().map(|gap| json!({"after": state(gap.0), "before": state(gap.1)}));
        let forks = forks.iter().map(|(one, other)| [one, other].map(ToString::to_string));
        return print_line(json!({
            "generations": Value::from_iter(generations.iter().map(to_json)),
            "gaps": Value::from_iter(gaps),
            "forks": Value::from_iter(forks),
        }));
    }
    print_table(generations.iter())?;
    gaps.iter().try_for_each(print_gap)?;
    forks.iter().try_for_each(print_fork)?;
    let mut defects = generations.iter().filter_map(Generation::defect);
    defects.try_for_each(|defect| print_line(format!("Incomplete: {defect}")))
}

pub(crate) fn print_fork((one, other): &(GenerationId, GenerationId)) -> Result<(), Failure> {
    print_line(format!("Fork: generations {one} and {other} have different histories"))
}

pub(crate) fn print_gap(&(after, before): &(Mark, Mark)) -> Result<(), Failure> {
    let (first, last) = (after.revision + 1, before.revision - 1);
    let missing = if first <= last {
        format!("revisions {first} to {last}")
    } else {
        format!("entries after revision {}", after.revision)
    };
    print_line(format!("Gap: {missing}, between {} and {}", timestamp(after), timestamp(before)))
}

pub(crate) fn print_table<'a>(
    generations: impl Iterator<Item = &'a Generation>,
) -> Result<(), Failure> {
    let row = |generation: &Generation| {
        let member = generation.identity().map(|it| it.member.to_string()).unwrap_or_default();
        let [revisions, from, to] = match generation.range() {
            Some((first, last)) => {
                [format!("{}-{}", first.revision, last.revision), timestamp(first), timestamp(last)]
            }
            None => ["base incomplete", "", ""].map(str::to_owned),
        };
        [generation.id().to_string(), member, revisions, from, to, go::size(generation.bytes())]
    };
    let titles = ["GENERATION", "MEMBER", "REVISIONS", "FROM", "TO", "SIZE"];
    print::write(&render_table(titles, generations.map(row)))
}

fn to_json(generation: &Generation) -> Value {
    let (identity, (first, last)) = (generation.identity(), generation.range().unzip());
    json!({
        "id": generation.id().to_string(),
        "cluster": identity.map(|identity| identity.cluster.to_string()),
        "member": identity.map(|identity| identity.member.to_string()),
        "first": first.map(state),
        "last": last.map(state),
        "objects": generation.objects().count(),
        "bytes": generation.bytes(),
        "error": generation.defect().map(ToString::to_string),
    })
}

fn state(mark: Mark) -> Value {
    json!({"revision": mark.revision, "time": timestamp(mark)})
}
