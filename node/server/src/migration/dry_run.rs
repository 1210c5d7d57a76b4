//! Reports what would block the migration of a member. It changes nothing, and etcd may be running.

use std::fmt::Write;

use quorate_common::net::tcp::Dialer;
use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::quorum::majority;
use rustix::fs::{Access, access};

use super::agree::describe;
use super::convert::Conversion;
use crate::config::Config;
use crate::etcd;
use crate::startup::announce;
use crate::startup::security::Security;

/// A running etcd may overwrite a page, or finish a WAL record, while it is being read.
const ATTEMPTS: usize = 3;

/// Returns the report, or the first obstacle.
pub async fn check(config: &Config) -> Result<String, String> {
    announce::configuration(config);
    let security = Security::read(config)?;
    let root = &config.data_dir;
    if !etcd::is_here(root)? {
        return Err(format!("{} does not contain the data of an etcd member", root.display()));
    }
    let wal = etcd::wal_of(root, config.wal_dir.as_deref());
    for directory in [root, &root.join("member"), &root.join("member/snap"), &wal] {
        let writable = access(directory, Access::WRITE_OK);
        writable.map_err(|error| format!("cannot write to {}: {error}", directory.display()))?;
    }
    let retry = |read: Result<_, _>, _| read.or_else(|_| Conversion::read(config));
    let Conversion { store, status } = (1..ATTEMPTS).fold(Conversion::read(config), retry)?;
    let (own, mut report) = (status.identity(), String::new());
    let (keys, revision) = (store.keys(), store.revision());
    // Writing to a string cannot fail.
    let _ = writeln!(report, "cluster {}: {keys} keys at revision {revision}", own.cluster);
    let dialer = Dialer { tls: security.to_members, source: config.peer_source };
    for member in &status.log.members {
        let role = if member.is_learner { "learner" } else { "voter" };
        let note = match member.id == own.member.0 {
            true => ": this member".to_owned(),
            false => probe(member, &dialer).await.err().unwrap_or_default(),
        };
        let _ = writeln!(report, "{role} {}{note}", describe(member));
    }
    for voters in status.log.configurations.iter().map(|voters| voters.ids.len()) {
        let _ = writeln!(
            report,
            "Quorate takes over when {} of {voters} voters are replaced",
            majority(voters)
        );
    }
    Ok(report + "nothing blocks the migration of this member\n")
}

/// Connects to a peer, which also shows whether its certificate is accepted.
async fn probe(peer: &Member, dialer: &Dialer) -> Result<(), String> {
    let urls = peer.peer_ur_ls.iter().filter_map(|url| url.parse::<Url>().ok());
    // With --peer-auto-tls there is no client yet, and no certificate would be verified.
    for url in urls.filter(|url| dialer.tls.is_some() || !url.is_secure()) {
        let opened = dialer.open(&url).await;
        opened.map_err(|error| format!(": WARNING: cannot connect to {url}: {error}"))?;
    }
    Ok(())
}
