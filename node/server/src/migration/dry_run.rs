//! Reports what would block the migration of a member. It changes no existing file, and etcd may
//! be running.

use std::fmt::Write;
use std::net::TcpListener;

use quorate_common::descriptors;
use quorate_common::url::{ListenAddress, Url};
use quorate_core::api::etcdserverpb::Member;
use quorate_core::quorum::majority;

use super::convert::{Conversion, Source};
use super::rehearsal::Rehearsal;
use super::report::describe;
use super::unfence::is_freshly_restored;
use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::error::{Classify, Error, ErrorKind};
use crate::etcd;
use crate::link::Dialer;
use crate::startup::announce;
use crate::startup::security::Security;

/// A running etcd may overwrite a page, or finish a WAL record, while it is being read.
const ATTEMPTS: usize = 3;

/// Returns the report, or the first obstacle.
pub async fn check(config: &Config) -> Result<String, Error> {
    announce::configuration(config);
    let security = Security::read(config)?;
    let root = &config.data_dir;
    if !etcd::is_data_dir(root).or_kind(ErrorKind::Storage)? {
        return Err(ErrorKind::Startup
            .with(format!("{} does not contain the data of an etcd member", root.display())));
    }
    let fence = Fence::of(root);
    if !fence.exists() || !is_freshly_restored(root, config.wal_dir.as_deref()) {
        super::unfinished(config, &fence, true)?;
    }
    descriptors::raise().and_then(|_| descriptors::check()).or_kind(ErrorKind::System)?;
    check_addresses(config)?;
    let read = || {
        Source::read(config, &|| None)?.check_wal(config).and_then(|()| Conversion::read(config))
    };
    let conversion = (1..ATTEMPTS).fold(read(), |result, _| result.or_else(|_| read()))?;
    let (keys, revision) = (conversion.store.keys(), conversion.store.revision());
    let rehearsal = Rehearsal::new(config)?;
    let status = conversion.write(&rehearsal.fence())?;
    rehearsal.run(&status)?;
    let (own, mut report) = (status.identity(), String::new());
    // Writing to a string cannot fail.
    let _ = writeln!(report, "cluster {}: {keys} keys at revision {revision}", own.cluster);
    let dialer = Dialer::new(config, security.to_members);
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

/// etcd holds the ports, so this binds a free port of each address.
fn check_addresses(config: &Config) -> Result<(), Error> {
    for url in config.listen_client.iter().chain(&config.listen_peer).chain(&config.listen_metrics)
    {
        if let ListenAddress::Address(mut address) =
            url.bind_address().or_kind(ErrorKind::Listen)?
            && !address.ip().is_unspecified()
        {
            address.set_port(0);
            TcpListener::bind(address).map_err(|error| {
                ErrorKind::Listen.wrap(format!("cannot listen on {url}"), error)
            })?;
        }
    }
    Ok(())
}

/// Connects to a peer, which also shows whether its certificate is accepted.
async fn probe(peer: &Member, dialer: &Dialer) -> Result<(), String> {
    let urls = peer.peer_ur_ls.iter().filter_map(|url| url.parse::<Url>().ok());
    // With --peer-auto-tls there is no client yet, and no certificate would be verified.
    for url in urls.filter(|url| dialer.tcp.tls.is_some() || !url.is_secure()) {
        let opened = dialer.open(&url).await;
        opened.map_err(|error| format!(": WARNING: cannot connect to {url}: {error}"))?;
    }
    Ok(())
}
