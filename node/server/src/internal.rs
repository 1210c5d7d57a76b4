//! What the `quorate` binary, its offline tools and `--proxy` need. Not a stable API.

pub use crate::config::initial_cluster::InitialCluster;
pub use crate::config::{
    Config as MemberConfig, ProxyConfig, Task, command, parse_initial_cluster, read,
};
pub use crate::datadir::{DRAFT, DataDir};
pub use crate::handle::{is_loading, start_dedicated};
pub use crate::link::Dialer;
pub use crate::migration::dry_run::check as check_migration;
pub use crate::migration::unfence::{FORCE_WARNING, Unfenced, unfence};
pub use crate::peer::members_request::send as fetch_members;
pub use crate::startup::offline::{
    Salvage, abort, defragment_stopped, read_stopped, read_without_log, run_tool, salvage_stopped,
};
pub use crate::startup::restored::Target;
pub use crate::supervisor::ProcessHooks;

/// The data directory of a stopped etcd.
pub mod etcd {
    pub use crate::etcd::{Etcd, Member, Members, Membership, is_data_dir, read};
}
