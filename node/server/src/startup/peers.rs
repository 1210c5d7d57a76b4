//! What a start may ask the other members, before there is a member that is connected to them.
//!
//! Not here: the questions themselves (`existing.rs`, `discovery/`).

use quorate_common::url::Url;
use quorate_core::migration::Status;
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;

use super::existing::{self, Joining};
use super::waiting::Doors;
use crate::config::Config;
use crate::config::discovery::Discovery;
use crate::diagnostics::waiting::Waiting;
use crate::discovery;
use crate::error::{Error, ErrorKind};
use crate::supervisor::{Phase, Supervisor};

/// The other members, as a start sees them.
pub trait Others {
    /// Finds those with whom this member founds a cluster, if the flags only say where they are found.
    /// Returns the flags as if they had named them.
    fn discover(&self) -> Result<Option<Config>, Error> {
        Ok(None)
    }

    /// Finds the running cluster of this member: the one that it was added to, or, if it knows who it is,
    /// the one that it has always belonged to. Meanwhile its ports say `what` it waits for.
    fn find(&self, own: Option<Identity>, what: &'static str) -> Result<Joining, Error>;
}

/// Those that `--initial-cluster` names, or that are found as the flags say.
pub struct NamedOthers<'a> {
    /// Has their URLs, and tells clients meanwhile what this member waits for.
    pub doors: Doors<'a>,
    pub supervisor: &'a Supervisor,
    /// The record of a migration from etcd, which names peers that the flags may lack.
    pub migration: Option<&'a Status>,
}

impl NamedOthers<'_> {
    fn until_shutdown<T>(
        &self,
        search: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.doors.runtimes.members.block_on(async {
            tokio::select! {
                found = search => found,
                () = self.supervisor.reached(Phase::Stopping) => {
                    Err(ErrorKind::Startup.with("shutting down"))
                }
            }
        })
    }
}

impl Others for NamedOthers<'_> {
    fn discover(&self) -> Result<Option<Config>, Error> {
        let config = self.doors.config;
        let Some(discovery) = &config.discovery else { return Ok(None) };
        let waiting = Waiting::new("it is discovering the initial members", None);
        let _telling = self.doors.tell(&waiting)?;
        let found = self.until_shutdown(discovery::find(config, discovery, &waiting));
        found.map(Some)
    }

    fn find(&self, own: Option<Identity>, what: &'static str) -> Result<Joining, Error> {
        // A registry is for those who found a cluster. It may be gone by now.
        let is_in_dns = matches!(self.doors.config.discovery, Some(Discovery::Domain(_)));
        let found = if own.is_none() || is_in_dns { self.discover()? } else { None };
        let config = &mut found.unwrap_or_else(|| self.doors.config.clone());
        let migration = self.migration.filter(|status| Some(status.identity()) == own);
        let members = migration.and_then(Status::decision).into_iter().flat_map(|log| &log.members);
        for peer in members.filter(|peer| own.is_some_and(|own| own.member.0 != peer.id)) {
            let urls = peer.peer_ur_ls.iter().filter_map(|url| url.parse().ok());
            config.founders.insert(NodeId(peer.id).to_string(), urls.collect());
        }
        let dialer = self.doors.dialer(config.founders.values().flatten().any(Url::is_secure))?;
        let waiting = Waiting::new(what, own);
        let _telling = self.doors.tell(&waiting)?;
        self.until_shutdown(existing::find(config, &dialer, own, &waiting))
    }
}
