//! Converts etcd's files, and checks everything that could otherwise fail once returning to etcd is
//! no longer safe.

use std::collections::BTreeMap;
use std::fs;

use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::migration::{Log, Status, Voters};
use quorate_core::snap::space_for_tables;
use quorate_core::store::{Store, blocking};
use quorate_core::types::{LogId, NodeId, Term};
use quorate_core::wal::Identity;

use super::data_file::DataFile;
use super::rehearsal::Rehearsal;
use crate::backend::space::measure;
use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::error::{Classify, Error, ErrorKind};
use crate::etcd::{self, Etcd, Members, Membership, Position};
use crate::startup::own_urls::{OwnUrls, ReportLookups};

/// The bytes of rows in one part of the converted data.
const PART_BYTES: usize = 1 << 20;

/// What a member knows of etcd's files without converting them.
pub(crate) struct Source {
    /// Its log has no size and no checksum.
    pub status: Status,
    /// The last entry that is known to be committed.
    pub committed: LogId,
}

/// A member's etcd data, converted in memory.
pub(crate) struct Conversion {
    pub store: Store,
    /// Its log still lacks the size and checksum.
    pub status: Status,
}

/// Converts the data, shows that a member can start from it, and fences the directory.
pub(crate) fn prepare(config: &Config, fence: &Fence) -> Result<Status, Error> {
    let shown = config.data_dir.display();
    tracing::info!("converting the data of etcd in {shown}");
    let prepared = || {
        fence
            .remove_converted()
            .map_err(|error| ErrorKind::Startup.wrap(format!("cannot write to {shown}"), error))?;
        let rehearsal = Rehearsal::new(config)?;
        let status = Conversion::read(config)?.write(fence)?;
        let owner = status.identity().member;
        let (real, scratch) = (fence.converted(owner), rehearsal.fence().converted(owner));
        let linked =
            fs::hard_link(&real, &scratch).or_else(|_| fs::copy(&real, &scratch).map(drop));
        linked.map_err(|error| Error::file("copy", &real, error))?;
        rehearsal.run(&status)?;
        fence.raise().map(|()| status)
    };
    // The first error is the one to report.
    let status = prepared().inspect_err(|_| _ = fence.remove_converted())?;
    let Log { term, index, .. } = status.log;
    tracing::info!("fenced {shown}, whose etcd log ends at term {term}, index {index}");
    Ok(status)
}

impl Source {
    /// Reads the data directory, and changes nothing.
    pub(crate) fn read(config: &Config, report: ReportLookups<'_>) -> Result<Self, Error> {
        let Position { owner, last, committed, members, .. } =
            Position::read(&config.data_dir, config.wal_dir.as_deref())
                .or_kind(ErrorKind::Startup)?;
        let status = describe(owner, last, &members);
        check_members(config, &status.log, report)?;
        Ok(Self { status, committed })
    }

    /// Rejects a WAL that has lost entries which the database has applied.
    pub(crate) fn check_wal(&self, config: &Config) -> Result<(), Error> {
        let (Log { term, index, .. }, applied) = (&self.status.log, self.committed);
        if self.status.log.reaches(applied) {
            return Ok(());
        }
        Err(ErrorKind::Startup.with(format!(
            "the WAL in {} is older than the database: it ends at entry {index}@{term}, but the \
             database has applied entry {applied}; set --wal-dir to the directory that etcd used, \
             or restart etcd and stop it when it has caught up",
            etcd::wal_path(&config.data_dir, config.wal_dir.as_deref()).display()
        )))
    }
}

impl Conversion {
    /// Reads the data directory, and changes nothing.
    pub(crate) fn read(config: &Config) -> Result<Self, Error> {
        let Etcd { mut store, last, owner, members, has_v2_keys } =
            etcd::read_unlocked(&config.data_dir, config.wal_dir.as_deref(), config.election)
                .or_kind(ErrorKind::Startup)?;
        let members = members.or_kind(ErrorKind::Startup)?;
        let owner = owner
            .filter(|_| last.term > Term(0))
            .ok_or("etcd's WAL has no entries")
            .or_kind(ErrorKind::Startup)?;
        let status = describe(owner, last, &members);
        check_v2(config, has_v2_keys)?;
        // A restored directory has no serving cluster that an alarm could stop.
        check_space(config, &store, !status.log.is_restored())?;
        if status.log.base().index <= store.applied().index {
            return Err(ErrorKind::Startup
                .with("etcd's WAL does not belong to its database: check --wal-dir"));
        }
        store.continue_at(status.log.base(), listed(&members.current).collect());
        Ok(Self { store, status })
    }

    /// Writes the converted data durably.
    pub(crate) fn write(mut self, fence: &Fence) -> Result<Status, Error> {
        let identity = self.status.identity();
        let mut file = DataFile::create(fence.converted(identity.member))?;
        let mut capture = self.store.capture(identity.cluster);
        loop {
            let part = blocking(|values| capture.next(&self.store, PART_BYTES, values));
            file.write(&part.bytes)?;
            if part.last {
                break;
            }
        }
        (self.status.log.size, self.status.log.checksum) = file.digest();
        file.finish()?;
        Ok(self.status)
    }
}

fn describe(owner: Identity, last: LogId, members: &Membership) -> Status {
    let all = || members.previous.iter().chain([&members.current]);
    let mut configurations: Vec<Voters> = all().map(voters).collect();
    configurations.dedup();
    let members = all().flat_map(listed).map(|member| (member.id, member));
    let log = Log {
        owner: owner.member.0,
        term: last.term.0,
        index: last.index.0,
        configurations,
        members: members.collect::<BTreeMap<_, _>>().into_values().collect(),
        ..Log::default()
    };
    Status::fenced(owner.cluster, log)
}

fn voters(members: &Members) -> Voters {
    let voters = members.iter().filter(|(_, member)| !member.is_learner);
    Voters { ids: voters.map(|(id, _)| *id).collect() }
}

/// Client URLs are left out. Each member publishes its own once it runs Quorate, so clients that
/// synchronize their endpoints drop the remaining etcd members.
fn listed(members: &Members) -> impl Iterator<Item = Member> {
    members.iter().map(|(id, member)| Member {
        id: *id,
        name: member.name.clone(),
        peer_ur_ls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        ..Member::default()
    })
}

fn check_members(config: &Config, log: &Log, report: ReportLookups<'_>) -> Result<(), Error> {
    let advertised = OwnUrls::new(&config.advertise_peer, report).members(&log.members);
    for peer in log.members.iter().filter(|member| member.id != log.owner) {
        let id = NodeId(peer.id);
        for url in &peer.peer_ur_ls {
            url.parse::<Url>().map_err(|error| {
                ErrorKind::Startup.wrap(format!("peer URL of member {id}"), error)
            })?;
        }
        if advertised.contains(&id) && !advertised.contains(&NodeId(log.owner)) {
            return Err(ErrorKind::Startup.with(format!(
                "the data belongs to member {}, but --initial-advertise-peer-urls to member {id}",
                NodeId(log.owner)
            )));
        }
        if config.force_new_cluster {
            return Err(ErrorKind::Startup.with(
                "--force-new-cluster cannot remove members during a migration: run etcd \
                        with that flag first",
            ));
        }
    }
    Ok(())
}

fn check_v2(config: &Config, has_keys: bool) -> Result<(), Error> {
    if has_keys && !config.migrate_drop_v2_keys {
        return Err(ErrorKind::Startup.with(
            "clients have written v2 keys, which are not migrated: to keep them, export them from \
             etcd with GET /v2/keys?recursive=true, and write them again after the migration. Add \
             --migrate-drop-v2-keys to migrate without them",
        ));
    }
    if has_keys {
        tracing::warn!("dropping etcd's v2 keys, as --migrate-drop-v2-keys allows");
    }
    Ok(())
}

/// A member stores its own converted data, that of the chosen log, and then its backend. If that
/// leaves a disk below its reserve, the first write raises the NOSPACE alarm.
fn check_space(config: &Config, store: &Store, keeps_reserve: bool) -> Result<(), Error> {
    let size = store.size_in_use();
    let wal = etcd::wal_path(&config.data_dir, config.wal_dir.as_deref());
    let data = 2 * size + space_for_tables(size) + (32 << 20);
    for (directory, needed) in [(config.data_dir.join("member/snap"), data), (wal, 16 << 20)] {
        let disk = measure(&directory);
        let reserve = disk.reserve();
        let needed = needed + if keeps_reserve { reserve } else { 0 };
        if disk.free < needed {
            return Err(ErrorKind::Startup.with(format!(
                "it needs {} MiB of free disk space in {}, which has {} MiB",
                needed >> 20,
                directory.display(),
                disk.free >> 20
            )));
        }
    }
    Ok(())
}
