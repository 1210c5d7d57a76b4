//! The initial members of a cluster, and the IDs derived from them.

use std::collections::BTreeMap;

use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;

use super::ids::{cluster_id, member_id};
use super::url_strings;
use crate::startup::own_urls::OwnUrls;

/// The bootstrap settings.
#[derive(Clone, Copy, Debug)]
pub struct InitialCluster<'a> {
    /// The name of this member.
    pub name: &'a str,
    /// This member's advertised peer URLs.
    pub urls: &'a [Url],
    /// The peer URLs of all initial members, by name.
    pub all: &'a BTreeMap<String, Vec<Url>>,
    /// The cluster's token.
    pub token: &'a str,
}

impl InitialCluster<'_> {
    /// Checks that this member is listed with exactly its own URLs (BO-2). This matters only at
    /// bootstrap, because an existing member reads its membership from disk.
    pub fn check(&self) -> Result<(), String> {
        self.check_with(&OwnUrls::new(self.urls, &|| None))
    }

    /// Like [`Self::check`], but reuses the lookups of `own`.
    pub(crate) fn check_with(&self, own: &OwnUrls<'_>) -> Result<(), String> {
        let Some(listed) = self.all.get(self.name) else {
            return Err(format!(
                "couldn't find local name \"{}\" in the initial cluster configuration; \
                 --initial-cluster names {}",
                self.name,
                self.all.keys().cloned().collect::<Vec<_>>().join(", ")
            ));
        };
        if !own.matching(std::slice::from_ref(listed)).is_empty() {
            return Ok(());
        }
        Err(format!(
            "--initial-cluster has {} for member {}, but --initial-advertise-peer-urls is {}; the \
             two must be the same",
            url_strings(listed).join(","),
            self.name,
            url_strings(self.urls).join(","),
        ))
    }

    /// Returns the initial members. Every member must compute the same list, so it is sorted and
    /// omits local information such as client URLs.
    pub fn members(&self) -> Vec<Member> {
        let mut members: Vec<Member> =
            self.all.iter().map(|(name, urls)| initial_member(name, urls, self.token)).collect();
        members.sort_unstable_by_key(|member| member.id);
        members
    }

    /// Returns the IDs of this member and its cluster.
    pub fn identity(&self, members: &[Member]) -> Identity {
        let ids: Vec<NodeId> = members.iter().map(|member| NodeId(member.id)).collect();
        let own = members.iter().find(|member| member.name == self.name);
        let member = own
            .map_or_else(|| member_id(&url_strings(self.urls), self.token), |own| NodeId(own.id));
        Identity { cluster: cluster_id(&ids), member }
    }
}

fn initial_member(name: &str, urls: &[Url], token: &str) -> Member {
    let mut peer_ur_ls = url_strings(urls);
    peer_ur_ls.sort_unstable();
    let id = member_id(&peer_ur_ls, token).0;
    Member { id, name: name.to_owned(), peer_ur_ls, client_ur_ls: Vec::new(), is_learner: false }
}
