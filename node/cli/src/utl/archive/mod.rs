//! `archive`: lists, verifies, exports and prunes what members have written to `--backup-url`.
//!
//! The core decides what can be restored or removed. Members may keep archiving meanwhile.

mod export;
mod list;
mod reader;
mod verify;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use chrono::{DateTime, FixedOffset};
use clap::{Args, Subcommand, value_parser};
use quorate_client::failure::Failure;
use quorate_common::logging::format_timestamp;
use quorate_common::{clock, go, to_stderr};
use quorate_core::archive::{CLOCK, Catalog, GenerationId, Mark, Reports, Restorer, Target};

pub(crate) use self::reader::Reader;
use super::ownership::write_as_owner_of;
use super::{failed, print};
use crate::output::Format;

/// What `prune` keeps at least, unless `--retention` is given.
const DEFAULT_RETENTION: Duration = Duration::from_secs(24 * 3600);

#[derive(Subcommand, Debug)]
pub(crate) enum Archive {
    /// Shows the revisions and times that can be restored, and any gaps
    List(Selection),
    /// Checks every object, and fails on any corruption, loss, gap or fork
    Verify {
        #[command(flatten)]
        selection: Selection,
        /// Also replay all entries, and compare the result with what the members recorded
        #[arg(long)]
        replay: bool,
        /// Fail if the archive was last current longer ago; idle members confirm it every 5m
        #[arg(long, value_name = "DURATION", value_parser = go::parse_duration)]
        max_age: Option<Duration>,
    },
    /// Saves the state at a revision or time, by default the latest, as an ordinary backup
    Export {
        #[command(flatten)]
        selection: Selection,
        /// Backup file to write
        file: PathBuf,
        /// Revision to export
        #[arg(long, alias = "rev", value_parser = value_parser!(i64).range(1..))]
        revision: Option<i64>,
        /// Time to export, with its zone, such as 2026-05-04T13:30:00Z
        #[arg(long, conflicts_with = "revision", value_parser = parse_time)]
        time: Option<u64>,
    },
    /// Removes expired generations, or the one in --generation; previews by default
    Prune {
        #[command(flatten)]
        selection: Selection,
        /// Keep every revision of this period restorable [default: 24h, or the longest
        /// --backup-retention that a member has recorded]
        #[arg(long, value_name = "DURATION", value_parser = go::parse_duration,
            conflicts_with = "generation")]
        retention: Option<Duration>,
        /// Remove the generations instead of listing them
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Selection {
    /// Directory or s3://bucket/prefix, as in --backup-url
    url: String,
    /// Use only this generation, from `archive list`
    #[arg(long, value_name = "ID")]
    generation: Option<GenerationId>,
}

pub(crate) fn run(command: Archive, format: Format) -> Result<(), Failure> {
    match command {
        Archive::List(selection) => list::list(Reader::open(&selection)?, format),
        Archive::Verify { selection, replay, max_age } => {
            verify::verify(Reader::open(&selection)?, replay, max_age)
        }
        Archive::Export { selection, file, revision, time } => {
            let target = revision.map(Target::Revision).or(time.map(Target::Time));
            let reader = Reader::for_restore(&selection.url, selection.generation)?;
            export::export(reader, target.unwrap_or(Target::Latest), &file)
        }
        Archive::Prune { selection, retention, yes } => {
            prune(Reader::open(&selection)?, retention, yes)
        }
    }
}

fn prune(mut reader: Reader, retention: Option<Duration>, removes: bool) -> Result<(), Failure> {
    // The members must still be able to replace the clock object.
    reader.destination.directory().into_iter().for_each(write_as_owner_of);
    let catalog = reader.catalog()?;
    let mut selected: Vec<_> = catalog.generations().iter().collect();
    if reader.generation.is_none() {
        let retention = retention.map_or_else(|| default_retention(&catalog, &mut reader), Ok)?;
        reader.is_strict = true;
        let now = clock::now().unsigned_abs();
        // A preview writes nothing. The destination's clock can only spare more generations.
        let theirs = if removes { destination_time(&reader)?.min(now) } else { now };
        let expired = Restorer::new(catalog.clone(), &mut reader).prunable(retention, now, theirs);
        let expired = expired.map_err(failed)?;
        selected.retain(|generation| expired.contains(&generation.id()));
    }
    if selected.is_empty() {
        return print_line("No generation has expired");
    }
    list::print_table(selected.iter().copied())?;
    if !removes {
        return print_line("Nothing was removed. To remove these generations, add --yes");
    }
    reset_reports(&mut reader, &Vec::from_iter(selected.iter().map(|it| it.id())))?;
    for generation in selected {
        for object in generation.objects().rev() {
            reader.wait(reader.destination.delete(&object.listed.name))?;
        }
        print_line(format!("Removed generation {}", generation.id()))?;
    }
    Ok(())
}

/// Keeps `verify` from taking the removal of these generations for a loss.
fn reset_reports(reader: &mut Reader, removed: &[GenerationId]) -> Result<(), Failure> {
    let catalog = Catalog::new(reader.list()?);
    for (name, content) in Reports::read(&catalog, reader).without(&catalog, removed) {
        reader.wait(reader.destination.put(name, content))?;
    }
    Ok(())
}

fn default_retention(catalog: &Catalog, reader: &mut Reader) -> Result<Duration, Failure> {
    let longest = Reports::read(catalog, reader).longest_retention().map_err(|name| {
        failed(format!("cannot read the retention that {name} records; set --retention"))
    })?;
    let (retention, origin) = match longest.filter(|it| it.retention > DEFAULT_RETENTION) {
        Some(it) => (it.retention, format!("the retention of member {}", it.identity.member)),
        None => (DEFAULT_RETENTION, "because no member records a longer retention".to_owned()),
    };
    to_stderr!("Keeping {}, {origin}", go::duration(retention));
    Ok(retention)
}

fn destination_time(reader: &Reader) -> Result<u64, Failure> {
    reader.wait(reader.destination.put(CLOCK, Bytes::new()))?;
    let (directory, _) = CLOCK.rsplit_once('/').expect("the clock has a directory");
    let listing = reader.wait(reader.destination.list(directory))?;
    let clock = listing.iter().find(|object| object.name == CLOCK);
    Ok(clock.ok_or_else(|| failed("cannot read the destination's clock"))?.modified)
}

/// Returns Unix milliseconds.
fn parse_time(text: &str) -> Result<u64, &'static str> {
    let time = text.parse::<DateTime<FixedOffset>>().map_err(|_| {
        "expected a time with its zone, such as 2026-05-04T13:30:00Z or 2026-05-04T15:30:00+02:00"
    })?;
    if time.timestamp_millis() > clock::now() {
        return Err("it is in the future; omit --time for the latest state");
    }
    u64::try_from(time.timestamp_millis()).map_err(|_| "it is before 1970")
}

fn timestamp(mark: Mark) -> String {
    let time = DateTime::from_timestamp_millis(mark.unix_ms.cast_signed()).unwrap_or_default();
    format_timestamp(time)
}

fn print_line(line: impl Display) -> Result<(), Failure> {
    print::write(format!("{line}\n").as_bytes())
}
