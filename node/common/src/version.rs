//! The versions that this server reports.
//!
//! Clients and test suites infer features from etcd's version, so the API reports the version that
//! this server is compatible with. Quorate's own version is informational.

use quorate_core::version::{ClusterVersion, Release};

/// The etcd version that this server is compatible with.
pub const ETCD: &str = "3.6.14";
/// The major and minor number of `ETCD`, which members compare.
pub const RELEASE: Release = Release { major: 3, minor: 6 };
/// The version of Quorate.
pub const OWN: &str = env!("CARGO_PKG_VERSION");

/// Returns the output of `--version`. Scripts read the first line.
pub fn banner() -> String {
    let (os, arch) = (std::env::consts::OS, std::env::consts::ARCH);
    format!("etcd Version: {ETCD}\nQuorate Version: {OWN}\nOS/Arch: {os}/{arch}\n")
}

/// Returns the body of `/version`. `cluster` is `None` until the cluster version is known. As in
/// etcd, the storage version follows it.
pub fn json(cluster: Option<ClusterVersion>) -> String {
    let version = cluster.map(|cluster| cluster.release.to_semver());
    let (cluster, storage) = match &version {
        Some(version) => (version.as_str(), version.as_str()),
        None => ("not_decided", "unknown"),
    };
    format!("{{\"etcdserver\":\"{ETCD}\",\"etcdcluster\":\"{cluster}\",\"storage\":\"{storage}\"}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_matches_the_version_string() {
        assert_eq!(Release::parse(ETCD), Some(RELEASE));
    }
}
