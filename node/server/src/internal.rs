//! What the `quorate` binary, its offline tools and `--proxy` need. Not a stable API.

pub use crate::compat::renamed::internal::*;
pub use crate::compat::{check_migration, fetch_members, unfence};
pub use crate::config::initial_cluster::InitialCluster;
pub use crate::config::{
    Config as MemberConfig, ProxyConfig, Task, command, parse_initial_cluster, read,
};
pub use crate::datadir::{DRAFT, DataDir};
pub use crate::handle::{is_loading, start_dedicated};
pub use crate::migration::unfence::{FORCE_WARNING, Unfenced, unfence_with};
pub use crate::startup::offline::{
    Salvage, abort, defragment_stopped, read_stopped, read_without_log, run_tool, salvage_stopped,
};
pub use crate::startup::restored::Target;
pub use crate::supervisor::ProcessHooks;

/// The data directory of a stopped etcd.
pub mod etcd {
    pub use crate::compat::renamed::internal_etcd::*;
    pub use crate::etcd::{Etcd, Member, Members, Membership, is_data_dir, read};
}
