//! Converts etcd's files, and checks everything that could otherwise fail after the way back is closed.

use std::collections::BTreeMap;

use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::migration::{Log, Status, Voters};
use quorate_core::snap::room_for_tables;
use quorate_core::store::Store;
use quorate_core::types::{NodeId, Term};

use super::data_file::DataFile;
use crate::backend::space::measure;
use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::etcd::{self, Etcd, Members, Membership};
use crate::startup::existing::is_advertised;

/// The bytes of rows in one part of the converted data.
const PART_BYTES: usize = 1 << 20;

/// A member's etcd data, converted in memory.
pub struct Conversion {
    pub store: Store,
    /// Its log still lacks the size and checksum.
    pub status: Status,
}

impl Conversion {
    /// Reads the data directory, and changes nothing.
    pub fn read(config: &Config) -> Result<Self, String> {
        let Etcd { mut store, last, owner, members, has_v2_keys } =
            etcd::read_unlocked(&config.data_dir, config.wal_dir.as_deref())?;
        let Membership { current, previous } = members?;
        let owner = owner.filter(|_| last.term > Term(0)).ok_or("etcd's WAL has no entries")?;
        let all = || previous.iter().chain([&current]);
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
        check_members(config, &log)?;
        check_v2(config, has_v2_keys)?;
        check_space(config, &store)?;
        if log.base().index <= store.applied().index {
            return Err("etcd's WAL does not belong to its database: check --wal-dir".to_owned());
        }
        store.continue_at(log.base(), listed(&current).collect());
        Ok(Self { store, status: Status::fenced(owner.cluster, log) })
    }

    /// Writes the converted data durably.
    pub fn write(mut self, fence: &Fence) -> Result<Status, String> {
        let identity = self.status.identity();
        let mut file = DataFile::create(fence.converted(identity.member))?;
        let mut capture = self.store.capture(identity.cluster);
        loop {
            let part = capture.next(&self.store, PART_BYTES);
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

fn check_members(config: &Config, log: &Log) -> Result<(), String> {
    for peer in log.members.iter().filter(|member| member.id != log.owner) {
        let id = NodeId(peer.id);
        for url in &peer.peer_ur_ls {
            url.parse::<Url>().map_err(|error| format!("peer URL of member {id}: {error}"))?;
        }
        if is_advertised(config, peer) {
            return Err(format!(
                "the data belongs to member {}, but --initial-advertise-peer-urls to member {id}",
                NodeId(log.owner)
            ));
        }
        if config.force_new_cluster {
            return Err("--force-new-cluster cannot remove members during a migration: run etcd \
                        with that flag first"
                .to_owned());
        }
    }
    Ok(())
}

fn check_v2(config: &Config, has_keys: bool) -> Result<(), String> {
    if has_keys && config.v2 {
        return Err(
            "clients have written v2 keys, which are not migrated: export them, and migrate \
                    without --enable-v2"
                .to_owned(),
        );
    }
    if has_keys {
        tracing::warn!("clients have written v2 keys, which are not migrated");
    }
    Ok(())
}

/// A member stores its own converted data, that of the chosen log, and then its backend.
fn check_space(config: &Config, store: &Store) -> Result<(), String> {
    let (size, free) = (store.size_in_use(), measure(&config.data_dir.join("member/snap")).free);
    let needed = 2 * size + room_for_tables(size) + (32 << 20);
    if free < needed {
        return Err(format!(
            "it needs {} MiB of free disk space in {}, which has {} MiB",
            needed >> 20,
            config.data_dir.display(),
            free >> 20
        ));
    }
    Ok(())
}
