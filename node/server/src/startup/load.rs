//! Drives the core's startup planner with the flags, the data directory and the peers (BO).

use std::sync::Arc;
use std::{fs, io};

use quorate_common::url::Url;
use quorate_common::version;
use quorate_core::migration::Status;
use quorate_core::startup::{
    self, Incarnation, Options, Planner, RejectReason, Rejection, StartError, Step,
};
use quorate_core::store::Store;
use quorate_core::wal::{self, Layout};

use super::existing::peer_urls;
use super::files::Files;
use super::ignored_flags::log_ignored_flags;
use super::own_urls::OwnUrls;
use super::peers::ClusterLocator;
use crate::config::Config;
use crate::datadir::identity::DirectoryIdentity;
use crate::datadir::rejection::Advice;
use crate::datadir::{CHECK_DISK, DataDir};
use crate::diagnostics::waiting::NEEDS_STORE;
use crate::error::{Classify, Error, ErrorKind};
use crate::member::threads::{DurableState, random_id};

/// The size of a preallocated WAL segment: enough for tens of thousands of small puts, yet
/// acceptable for a nearly empty member.
const SEGMENT_BYTES: u64 = 8 << 20;
pub(crate) const LAYOUT: Layout = Layout { segment_size: SEGMENT_BYTES };

const JOINING: &str = "it is contacting the cluster to join";

/// Reads the data directory, after bootstrapping or joining a cluster if it is empty. A startup that
/// fails leaves no new directory behind.
pub(crate) fn load_or_bootstrap(
    config: &Config,
    data: &DataDir,
    cluster: &dyn ClusterLocator,
) -> Result<DurableState, Error> {
    load(config, data, cluster, explain).inspect_err(|_| data.created().undo())
}

/// Loads a scratch directory. Errors omit the recovery steps, which apply only to a real member.
pub(crate) fn load_scratch(
    config: &Config,
    data: &DataDir,
    cluster: &dyn ClusterLocator,
) -> Result<DurableState, Error> {
    load(config, data, cluster, |_, _, error| error.cause.clone())
}

/// Rejects a cluster whose version is later than that of this member.
pub(crate) fn check_release(store: &Store) -> Result<(), Error> {
    store.version().admit(version::RELEASE).map_err(|reason| ErrorKind::Version.with(reason))
}

fn load(
    config: &Config,
    data: &DataDir,
    cluster: &dyn ClusterLocator,
    explain: fn(&Config, &Files<'_>, &StartError) -> String,
) -> Result<DurableState, Error> {
    let mut planner = Planner::new(options(config), Incarnation(random_id()), random_id());
    let mut files = Files::new(data, config.space.cache_bytes);
    let report_lookups = || cluster.report_lookups();
    let own_urls = OwnUrls::new(&config.advertise_peer, &report_lookups);
    let started = loop {
        let step = planner.step(&mut files, |members| own_urls.members(members));
        let explained =
            |error| ErrorKind::Startup.with(explain(config, &files, &error)).caused_by(error);
        match step.map_err(explained)? {
            Step::Execute(operations) => {
                let executed = operations.into_iter().try_for_each(|it| files.execute(it));
                executed.map_err(|error| error.map_message(|it| format!("{it}; {CHECK_DISK}")))?;
            }
            Step::Bootstrap => {
                let discovered = cluster.discover()?;
                let initial = discovered.as_ref().unwrap_or(config).initial_cluster();
                initial.check_with(&own_urls).or_kind(ErrorKind::Startup)?;
                let members = initial.members();
                planner.bootstrap(initial.identity(&members), members);
            }
            Step::FindCluster { own, corruption } => {
                // A migrated member knows its IDs even while its WAL is empty.
                let migrated = data.migration().map(Status::identity);
                let own = own.or_else(|| migrated.filter(|it| wal::owner(&files.wal) == Some(*it)));
                let (identity, found) = match corruption {
                    None => cluster.find(own, JOINING)?,
                    Some(cause) => {
                        let salvage = Advice::new(config, None).salvage();
                        tracing::warn!(
                            "{cause}; requesting a snapshot from the peers in --initial-cluster. \
                             {salvage}"
                        );
                        let failed =
                            |reason| format!("{cause}; nothing was changed; {reason}. {salvage}");
                        cluster.find(own, NEEDS_STORE).map_err(|error| error.map_message(failed))?
                    }
                };
                planner.cluster_found(identity, found);
            }
            Step::AskPeers { peers, own } => {
                let urls = peers.iter().flat_map(|peer| &peer.peer_ur_ls);
                let urls: Vec<Url> = urls.filter_map(|url| url.parse().ok()).collect();
                cluster.announce(own)?;
                let reports = cluster.ask(&urls)?.into_iter().map(|(_, report)| report);
                planner.peers_reported(reports.collect());
            }
            Step::Start(started) => break *started,
        }
    };
    let own = started.wal.identity.member;
    if started.voters.is_none() {
        log_ignored_flags(config, data.root(), own, &started.members);
    }
    let Files { member, mut wal, snapshots, storage, .. } = files;
    wal.close_all(); // The WAL thread keeps the last files open, and a marker is not a segment.
    let directory = Arc::new(DirectoryIdentity::new(
        &started,
        data,
        member,
        Advice::new(config, Some(own)),
        config.election,
    ));
    let storage = storage.expect("the planner opens the backend");
    Ok(DurableState { started, storage, disk: wal, snap: snapshots, directory })
}

fn options(config: &Config) -> Options {
    let mut options = Options::new(LAYOUT, version::RELEASE);
    options.joins_existing = !config.may_found;
    options.names_peers = !peer_urls(config).is_empty();
    options.force_new_cluster = config.force_new_cluster;
    options.bootstrap_with_quorum = config.bootstrap_with_quorum;
    options.force_without_peer_check = config.force_without_peer_check;
    options.quota = config.space.quota;
    options
}

/// Formats a startup error with the recovery steps for lost or corrupt data.
fn explain(config: &Config, files: &Files<'_>, error: &StartError) -> String {
    // Intact segments that do not belong together cannot be salvaged.
    let is_mixed_up = error.kind == startup::ErrorKind::StateLost
        && wal::recover(&files.wal, LAYOUT)
            .is_err_and(|corruption| !corruption.may_be_disk_fault());
    let is_mismatch = is_mixed_up || error.kind == startup::ErrorKind::Mismatch;
    // A WAL that does not match may belong to a healthy member, which must not be removed.
    let owner = wal::owner(&files.wal).filter(|_| !is_mismatch);
    let advice = Advice::new(config, owner.map(|identity| identity.member));
    // The planner reports an unreadable identity file like a corrupted one.
    let identity = fs::read(files.member.directory().join(startup::FILE));
    let is_unreadable = identity.is_err_and(|error| error.kind() != io::ErrorKind::NotFound);
    let kind = if is_unreadable { startup::ErrorKind::Io } else { error.kind };
    let alone = match kind {
        startup::ErrorKind::Rejected(
            member,
            Rejection { by, reason: RejectReason::Removed, .. },
        ) if config.force_new_cluster => {
            return Advice::new(config, Some(member)).removed_before_forcing(by != member);
        }
        startup::ErrorKind::Rejected(member, rejection) => {
            Advice::new(config, Some(member)).exit(rejection, None)
        }
        startup::ErrorKind::Io => {
            let steps = with_peers(config, files, &advice, &advice.salvage());
            return format!(
                "{error}; {CHECK_DISK}. The following applies only to a failed disk. {steps}"
            );
        }
        startup::ErrorKind::NotForced => {
            return format!("{error}. To save this member's data, run {}", advice.save());
        }
        startup::ErrorKind::Separate => return format!("{error}. {}", advice.join_or_stay_alone()),
        startup::ErrorKind::StateLost if is_mixed_up => advice.save_backend(),
        startup::ErrorKind::StateLost | startup::ErrorKind::BackendCorrupt => advice.salvage(),
        startup::ErrorKind::Mismatch if !error.is_wrong_member => advice.save_backend(),
        _ => return error.to_string(),
    };
    format!("{error}. {}", with_peers(config, files, &advice, &alone))
}

/// Prepends the recovery steps that use peers to the single-member steps in `alone`, unless the
/// member has no peers.
fn with_peers(config: &Config, files: &Files<'_>, advice: &Advice, alone: &str) -> String {
    // The flags of the first member of a cluster that has grown name no peer.
    let has_met_none =
        startup::read(&files.member).is_ok_and(|roster| roster.is_some_and(|it| !it.has_peers()));
    if has_met_none && peer_urls(config).is_empty() && config.discovery.is_none() {
        return alone.to_owned();
    }
    format!("{}. {alone}", advice.replace())
}
