//! The names that 0.3.0 gave to renamed items. Each module is re-exported at its released path.
#![allow(missing_docs, reason = "each note names the documented method")]

use quorate_core::store::Store;
use quorate_core::wal::Identity;

use crate::datadir::CreatedDirs;
use crate::internal::{DataDir, InitialCluster, MemberConfig, Target};

pub mod internal {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::internal::{InitialCluster as Founders, parse_initial_cluster as founders_of};
}

pub mod internal_etcd {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::internal::etcd::is_data_dir as is_here;
}

impl MemberConfig {
    #[deprecated(since = "0.4.0", note = "renamed to `initial_cluster`")]
    pub fn founders(&self) -> InitialCluster<'_> {
        self.initial_cluster()
    }
}

impl DataDir {
    #[deprecated(since = "0.4.0", note = "renamed to `created`")]
    pub fn founding(&self) -> &CreatedDirs {
        self.created()
    }
}

impl Target {
    #[deprecated(since = "0.4.0", note = "renamed to `create`")]
    pub fn make(&self, founders: &InitialCluster<'_>, store: &Store) -> Result<Identity, String> {
        self.create(founders, store)
    }
}
