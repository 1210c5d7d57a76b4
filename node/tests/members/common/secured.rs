//! A production-like cluster of three members with mTLS and authentication. The tests also run
//! against etcd with the same flags, to confirm that they expect etcd's behavior.
//!
//! | User | Certificate | Password | Permissions |
//! |---|---|---|---|
//! | `root` | | `root's` | everything |
//! | `ann` | `ann` | `ann's` | read and write keys with the prefix `a/` |
//! | none | `program` | | authenticate as one of the above |

use super::cluster::start_all;
use super::tls::{LOCAL, QUORATE, TestCa, members, secure};
use super::{Server, etcd};

/// The members, and the CA that issued all certificates.
pub(crate) struct Secured {
    pub ca: TestCa,
    pub members: Vec<Server>,
    pub is_etcd: bool,
}

const SET_UP: [&str; 8] = [
    "user add root --new-user-password=root's",
    "user grant-role root root",
    "role add dev",
    "role grant-permission dev readwrite a/ --prefix",
    "user add ann --new-user-password=ann's",
    "user grant-role ann dev",
    "auth enable",
    "put z secret --user root:root's",
];

impl Secured {
    /// Starts a Quorate cluster and then, if it is installed, an etcd cluster.
    pub(crate) fn each(test: &str) -> impl Iterator<Item = Self> {
        let servers = [false, true].into_iter();
        servers.filter(|is_etcd| !is_etcd || etcd::is_installed(test)).map(Self::start)
    }

    /// Starts the members, adds the users, and enables authentication.
    fn start(is_etcd: bool) -> Self {
        let ca = TestCa::new("authority");
        ca.issue("member", &LOCAL);
        ca.issue("program", &[]);
        ca.issue("ann", &[]);
        let mut flags = ca.mtls_flags("member").to_vec();
        flags.push("--bcrypt-cost=4".to_owned());
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let mut members = members(3, &flags);
        if is_etcd {
            members = members.into_iter().map(Server::into_etcd).collect();
        }
        start_all(&mut members);
        let secured = Self { ca, members, is_etcd };
        for line in SET_UP {
            // Allow for a busy machine.
            let line = format!("{line} --dial-timeout=30s --command-timeout=30s");
            let (code, text) = secured.ca.ctl(&QUORATE, &secured.url(0), Some("program"), &line);
            assert_eq!(code, Some(0), "{line}: {text}");
        }
        secured
    }

    /// Returns a member's client URL.
    pub(crate) fn url(&self, member: usize) -> String {
        secure(&self.members[member].client_url)
    }
}
