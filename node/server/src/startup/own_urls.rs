//! Finds this member in a member list, by the peer URLs that its flags advertise.
//!
//! A literal match needs no DNS, which may be slow, or give a stopped peer's name our address.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;

use quorate_common::url::{Url, is_same_text, resolve_all};
use quorate_core::api::etcdserverpb::Member;
use quorate_core::types::NodeId;

use super::waiting::ReportGuard;

/// Makes the ports report a wait for DNS, if they do not report anything yet.
pub(crate) type ReportLookups<'a> = &'a dyn Fn() -> Option<ReportGuard>;

/// The advertised peer URLs, and the addresses of all URLs that were looked up.
pub(crate) struct OwnUrls<'a> {
    urls: &'a [Url],
    report: ReportLookups<'a>,
    resolved: RefCell<BTreeMap<String, Vec<SocketAddr>>>,
}

impl<'a> OwnUrls<'a> {
    pub(crate) fn new(urls: &'a [Url], report: ReportLookups<'a>) -> Self {
        Self { urls, report, resolved: RefCell::default() }
    }

    /// Returns the member that has these URLs literally, or else all that have the same addresses.
    pub(crate) fn members(&self, members: &[Member]) -> Vec<NodeId> {
        let parse = |member: &Member| -> Vec<Url> {
            member.peer_ur_ls.iter().filter_map(|url| url.parse().ok()).collect()
        };
        let lists: Vec<Vec<Url>> = members.iter().map(parse).collect();
        self.matching(&lists).into_iter().map(|index| NodeId(members[index].id)).collect()
    }

    /// Like [`Self::members`], but returns indexes of `lists`.
    pub(crate) fn matching(&self, lists: &[Vec<Url>]) -> Vec<usize> {
        if let Some(index) = lists.iter().position(|list| is_same_text(list, self.urls)) {
            return vec![index];
        }
        let mut candidates: Vec<usize> =
            (0..lists.len()).filter(|index| lists[*index].len() == self.urls.len()).collect();
        if !candidates.is_empty() {
            self.resolve(candidates.iter().flat_map(|index| &lists[*index]).chain(self.urls));
            let own = self.addresses(self.urls);
            candidates.retain(|index| !own.is_empty() && self.addresses(&lists[*index]) == own);
        }
        candidates
    }

    fn resolve<'u>(&self, urls: impl Iterator<Item = &'u Url>) {
        let resolved = &mut *self.resolved.borrow_mut();
        let new: Vec<Url> =
            urls.filter(|url| !resolved.contains_key(&url.to_string())).cloned().collect();
        let _serving = if new.iter().any(Url::has_host_name) { (self.report)() } else { None };
        resolved.extend(new.iter().map(Url::to_string).zip(resolve_all(&new)));
    }

    /// Returns the addresses of resolved URLs, each with whether it uses TLS.
    fn addresses(&self, urls: &[Url]) -> Vec<(bool, SocketAddr)> {
        let (resolved, mut all) = (self.resolved.borrow(), Vec::new());
        for url in urls {
            all.extend(resolved[&url.to_string()].iter().map(|at| (url.is_secure(), *at)));
        }
        all.sort_unstable();
        all
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns the matching lists, and whether a name was looked up.
    fn matching(own: &str, lists: &[&str]) -> (Vec<usize>, bool) {
        let urls =
            |text: &str| -> Vec<Url> { text.split(',').map(|it| it.parse().unwrap()).collect() };
        let (own, has_resolved) = (urls(own), Cell::new(false));
        let report = || {
            has_resolved.set(true);
            None
        };
        let lists: Vec<_> = lists.iter().map(|list| urls(list)).collect();
        (OwnUrls::new(&own, &report).matching(&lists), has_resolved.get())
    }

    #[test]
    fn names_are_resolved_only_without_a_literal_match() {
        let (name, same) = ("http://localhost:1", "http://LOCALHOST:1");
        assert_eq!(matching(name, &[same, name]), (vec![1], false));
        assert_eq!(matching(name, &["http://localhost:2", same]), (vec![1], true));
        assert_eq!(matching(name, &["https://localhost:1"]), (vec![], true));
        assert_eq!(matching("http://127.0.0.1:1", &["http://127.0.0.2:1"]), (vec![], false));
    }
}
