//! Derives member and cluster IDs from the bootstrap flags (CL-1, CL-2).
//!
//! The IDs match etcd's, so that dashboards and scripts keep working. They do not depend on member
//! names.
//!
//! The ID of an added member is random. etcd derives it from the current second, so it repeats if a
//! peer URL is removed and added again at once.

use quorate_core::types::{ClusterId, NodeId};
use sha1::{Digest, Sha1};

/// Derives an initial member's ID from the SHA-1 of its sorted peer URLs and the cluster token.
pub(crate) fn member_id(peer_urls: &[String], token: &str) -> NodeId {
    let mut sorted: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    let mut text = sorted.concat();
    text.push_str(token);
    NodeId(sha1_prefix(text.as_bytes()))
}

/// Derives the cluster ID from the SHA-1 of the sorted IDs of its initial members.
pub(crate) fn cluster_id(members: &[NodeId]) -> ClusterId {
    let mut sorted = members.to_vec();
    sorted.sort_unstable();
    let bytes: Vec<u8> = sorted.iter().flat_map(|id| id.0.to_be_bytes()).collect();
    ClusterId(sha1_prefix(&bytes))
}

/// Derives the ID of a cluster restored from a backup. It differs from that of a fresh cluster or
/// another backup with the same members, so members with different data never join each other.
pub(crate) fn restored_cluster_id(bootstrap_id: ClusterId, lineage: u64) -> ClusterId {
    ClusterId(sha1_prefix(&[bootstrap_id.0.to_be_bytes(), lineage.to_be_bytes()].concat()))
}

fn sha1_prefix(bytes: &[u8]) -> u64 {
    let digest: [u8; 20] = Sha1::digest(bytes).into();
    digest.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn single_member_ids(url: &str) -> (String, String) {
        let member = member_id(&[url.to_owned()], "etcd-cluster");
        (member.to_string(), cluster_id(&[member]).to_string())
    }

    #[test]
    fn ids_are_those_of_etcd() {
        let expected = ("8e9e05c52164694d".to_owned(), "cdf818194e3a8c32".to_owned());
        assert_eq!(single_member_ids("http://localhost:2380"), expected);
        let expected = ("2e1259d415f2a040".to_owned(), "48276a8f75b6a87".to_owned());
        assert_eq!(single_member_ids("http://127.0.0.1:23800"), expected);
    }

    #[test]
    fn the_order_of_urls_and_members_does_not_matter() {
        let (a, b) = ("http://10.0.0.1:2380".to_owned(), "http://10.0.0.2:2380".to_owned());
        assert_eq!(member_id(&[a.clone(), b.clone()], "t"), member_id(&[b, a], "t"));
        assert_eq!(cluster_id(&[NodeId(1), NodeId(2)]), cluster_id(&[NodeId(2), NodeId(1)]));
    }
}
