//! The versions that this server reports.
//!
//! Clients and test suites decide by etcd's version what a server can do. So it reports the version
//! of the etcd that it can replace, and its own version only to people.

use quorate_core::version::{ClusterVersion, Release};

/// The etcd whose behaviour this server has.
pub const ETCD: &str = "3.6.14";
/// The same as members compare it.
pub const RELEASE: Release = Release { major: 3, minor: 6 };
/// The version of Quorate.
pub const OWN: &str = env!("CARGO_PKG_VERSION");

/// What `--version` prints. Scripts read the first line.
pub fn banner() -> String {
    let (system, processor) = (std::env::consts::OS, std::env::consts::ARCH);
    format!("etcd Version: {ETCD}\nQuorate Version: {OWN}\nOS/Arch: {system}/{processor}\n")
}

/// The answer of `/version`, for this version of the cluster; none: it is not known yet. As in etcd, that
/// of the stored data follows it.
pub fn json(cluster: Option<ClusterVersion>) -> String {
    let whole = cluster.map(|cluster| cluster.release.whole());
    let (cluster, storage) = match &whole {
        Some(whole) => (whole.as_str(), whole.as_str()),
        None => ("not_decided", "unknown"),
    };
    format!("{{\"etcdserver\":\"{ETCD}\",\"etcdcluster\":\"{cluster}\",\"storage\":\"{storage}\"}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_are_of_one_release() {
        assert_eq!(Release::parse(ETCD), Some(RELEASE));
    }
}
