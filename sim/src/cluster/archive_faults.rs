//! What others do to the archive (`archive-faults`): they remove, corrupt and hide its objects, fill
//! members' disks, accept alerts, and run a copy of a member's data directory.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::archive::coordinator::Disk;
use quorate_core::archive::{Archiver, Catalog, Output, Request, Restorer, Target};
use quorate_core::store::{Store, Values};
use quorate_timeline::Category;

use super::timeline::Phase;
use super::{Cluster, archiver, v2_expiry};
use crate::base::counters::Counter;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros};
use crate::env::bucket::{Bucket, generation_of, last_index};

/// The time between two draws of a fault.
const INTERVAL: Micros = 400 * MILLI;
const DISK_BYTES: u64 = 1 << 30;

#[derive(Debug, Default)]
pub(crate) struct ArchiveFaults {
    due: Micros,
    /// The generations of which anything but their own member has ever changed an object.
    tampered: BTreeSet<String>,
    /// The objects that were removed or truncated for good, and when.
    pub lost: BTreeMap<String, Micros>,
    /// The objects in which a bit was flipped, and when.
    pub corrupted: BTreeMap<String, Micros>,
    /// The generations of which a saved segment was corrupted.
    pub corrupted_spools: BTreeSet<String>,
    /// Objects on a volume that is not mounted.
    pub hidden: Bucket,
    /// When the volume was last mounted or unmounted.
    pub remounted: Micros,
    /// The highest index that each member or its copy has uploaded, and the generations so far.
    reached: BTreeMap<usize, u64>,
    seen: BTreeSet<String>,
    /// The generations that began below such an index. Across a gap, a wipe looks the same.
    pub rewound: BTreeSet<String>,
    copy: Option<Box<RunningCopy>>,
}

/// A process on a copy of a member's data directory. The cluster rejects it, but it still archives.
#[derive(Debug)]
struct RunningCopy {
    member: usize,
    store: Store,
    archiver: Archiver,
    /// Whether the member was at another entry when the copy started. One then seems to go backward.
    is_rewound: bool,
}

impl ArchiveFaults {
    pub(crate) fn on_upload(&mut self, member: usize, name: &str) {
        self.corrupted.remove(name);
        let Some(index) = last_index(name) else { return };
        let reached = self.reached.entry(member).or_default();
        if self.seen.insert(generation_of(name).to_owned()) && index < *reached {
            self.rewound.insert(generation_of(name).to_owned());
        }
        *reached = index.max(*reached);
    }

    pub(crate) fn has_tampered(&self) -> bool {
        !self.tampered.is_empty()
    }

    pub(crate) fn has_tampered_with(&self, generation: &impl ToString) -> bool {
        self.tampered.contains(&generation.to_string())
    }
}

fn is_active(cluster: &Cluster) -> bool {
    cluster.plan.settings.archive_faults && cluster.timeline.phase == Phase::Safety
}

/// Returns the disk of a member's spool, which is at times nearly full.
pub(crate) fn disk(cluster: &Cluster, member: usize) -> Disk {
    let rng = cluster.keyed_rng("spool disk").of(member as u64).of(cluster.now / INTERVAL);
    let is_full =
        !cluster.hosts[member].full.is_empty() || is_active(cluster) && rng.below(20) == 0;
    Disk { size: DISK_BYTES, spare: if is_full { 0 } else { DISK_BYTES } }
}

/// Runs the copy, and draws the next fault if it is due.
pub(crate) fn inject(cluster: &mut Cluster, member: usize) {
    if !is_active(cluster) {
        return;
    }
    if let Some(mut copy) = cluster.destination.faults.copy.take_if(|it| it.member == member) {
        copy.poll(cluster);
        cluster.destination.faults.copy = Some(copy);
    }
    if cluster.now < cluster.destination.faults.due {
        return;
    }
    cluster.destination.faults.due = cluster.now + INTERVAL;
    let rng = cluster.keyed_rng("archive fault").of(cluster.now);
    match rng.below(24) {
        0..4 => corrupt_object(cluster, member, rng),
        4..8 if !cluster.destination.faults.hidden.0.is_empty() => remount(cluster, member),
        4 => remount(cluster, member),
        8 | 9 if cluster.destination.faults.copy.is_none() => start_copy(cluster, member, rng),
        10..14 => cluster.hosts[member].data.has_backup_marker = false,
        14 => corrupt_spool(cluster, member),
        _ => {}
    }
}

fn corrupt_object(cluster: &mut Cluster, member: usize, rng: KeyedRng) {
    let archiver::Destination { bucket, faults, .. } = &mut cluster.destination;
    let nth = rng.named("object").below(bucket.0.len().max(1) as u64) as usize;
    let Some((name, (content, _))) = bucket.0.iter_mut().nth(nth) else { return };
    let (name, mut bytes) = (name.clone(), content.to_vec());
    let at = rng.named("byte").below(bytes.len().max(1) as u64) as usize;
    faults.tampered.insert(generation_of(&name).to_owned());
    let verb = match (rng.named("kind").below(3), bytes.get_mut(at)) {
        (0, Some(byte)) => {
            *byte ^= 1;
            *content = bytes.into();
            // A second flip could undo the first.
            if faults.corrupted.remove(&name).is_none() {
                faults.corrupted.insert(name.clone(), cluster.now);
            }
            "corrupts"
        }
        (1, Some(_)) => {
            content.truncate(at);
            faults.lost.insert(name.clone(), cluster.now);
            "truncates"
        }
        _ => {
            bucket.0.remove(&name);
            faults.lost.insert(name.clone(), cluster.now);
            "loses"
        }
    };
    cluster.log(
        member,
        Category::Snapshots,
        format_args!("archiver: the destination {verb} {name}"),
    );
}

fn corrupt_spool(cluster: &mut Cluster, member: usize) {
    let spool = &mut cluster.hosts[member].data.backup_spool;
    let Some((name, content)) = spool.iter_mut().next_back() else { return };
    let name = name.replace('_', "/");
    content.truncate(content.len() / 2);
    cluster.destination.faults.corrupted_spools.insert(generation_of(&name).to_owned());
    cluster.log(
        member,
        Category::Snapshots,
        format_args!("archiver: its disk truncates the saved {name}"),
    );
}

/// Exchanges the volume and the directory under its mount point.
fn remount(cluster: &mut Cluster, member: usize) {
    let archiver::Destination { bucket, faults, .. } = &mut cluster.destination;
    faults.tampered.extend(bucket.0.keys().map(|name| generation_of(name).to_owned()));
    std::mem::swap(bucket, &mut faults.hidden);
    faults.remounted = cluster.now;
    cluster.log(
        member,
        Category::Snapshots,
        format_args!("archiver: the volume is mounted or unmounted"),
    );
}

/// The copy's store comes from the archive, because a member's own reads values from its backend.
fn start_copy(cluster: &mut Cluster, member: usize, rng: KeyedRng) {
    let mut bucket = &cluster.destination.bucket;
    let mut restorer = Restorer::new(Catalog::new(bucket.list("")), &mut bucket);
    restorer.v2_limits = v2_expiry::v2_limits(cluster);
    let Ok(store) = restorer.restore(Target::Latest).map(|restored| restored.store) else { return };
    let (config, now) = (archiver::config(cluster, member), archiver::now(cluster, member));
    let record = cluster.hosts[member].data.generations.as_deref();
    let archiver = Archiver::new(config, rng.named("copy").number(), record, &store, now);
    let original = cluster.hosts[member].store();
    let is_rewound = original.is_some_and(|it| it.applied().index != store.applied().index);
    let copy = RunningCopy { member, store, archiver, is_rewound };
    cluster.destination.faults.copy = Some(Box::new(copy));
    cluster.log(
        member,
        Category::Snapshots,
        format_args!("archiver: a copy of its data directory starts"),
    );
}

impl RunningCopy {
    fn poll(&mut self, cluster: &mut Cluster) {
        let now = archiver::now(cluster, self.member);
        while let Some(output) = self.archiver.poll(&self.store, &mut Values::default(), now) {
            let Output::Request(lane, request) = output else { continue };
            let modified = archiver::destination_clock(cluster, cluster.now);
            let archiver::Destination { bucket, faults, .. } = &mut cluster.destination;
            let (mut listing, member) = (Vec::new(), self.member);
            match request {
                Request::Put(upload) => {
                    bucket.0.insert(upload.name(), (upload.encode(), modified));
                    faults.on_upload(self.member, &upload.name());
                    if self.is_rewound {
                        faults.rewound.insert(generation_of(&upload.name()).to_owned());
                    }
                    cluster.out.count(Counter::ArchiveCopyWrites);
                    cluster.log(
                        member,
                        Category::Snapshots,
                        format_args!("archiver: its copy puts {upload:?}"),
                    );
                }
                Request::Delete(name) => {
                    bucket.0.remove(&name);
                    faults.tampered.insert(generation_of(&name).to_owned());
                    cluster.out.count(Counter::ArchiveCopyWrites);
                    cluster.log(
                        member,
                        Category::Snapshots,
                        format_args!("archiver: its copy deletes {name}"),
                    );
                }
                Request::List(directory) => listing = bucket.list(&format!("{directory}/")),
                Request::SaveRecord(_) => {}
            }
            self.archiver.complete(lane, Ok(listing), now);
        }
    }
}
