//! Classifies applied entries by the operation names in etcd's metrics.

use crate::api::wire::auth_command::Change;
use crate::api::wire::command::Action;

/// The kind of an applied entry. `Debug` prints the name that etcd has for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each is named as in etcd")]
pub enum Operation {
    Put,
    DeleteRange,
    Txn,
    Compaction,
    LeaseGrant,
    LeaseRevoke,
    LeaseCheckpoint,
    Alarm,
    ClusterMemberAttrSet,
    Authenticate,
    AuthEnable,
    AuthDisable,
    AuthUserAdd,
    AuthUserDelete,
    AuthUserChangePassword,
    AuthUserGrantRole,
    AuthUserRevokeRole,
    AuthRoleAdd,
    AuthRoleDelete,
    AuthRoleGrantPermission,
    AuthRoleRevokePermission,
    ClusterVersionSet,
    DowngradeInfoSet,
}

impl Operation {
    /// All operations, in declaration order.
    pub const ALL: [Self; 23] = [
        Self::Put,
        Self::DeleteRange,
        Self::Txn,
        Self::Compaction,
        Self::LeaseGrant,
        Self::LeaseRevoke,
        Self::LeaseCheckpoint,
        Self::Alarm,
        Self::ClusterMemberAttrSet,
        Self::Authenticate,
        Self::AuthEnable,
        Self::AuthDisable,
        Self::AuthUserAdd,
        Self::AuthUserDelete,
        Self::AuthUserChangePassword,
        Self::AuthUserGrantRole,
        Self::AuthUserRevokeRole,
        Self::AuthRoleAdd,
        Self::AuthRoleDelete,
        Self::AuthRoleGrantPermission,
        Self::AuthRoleRevokePermission,
        Self::ClusterVersionSet,
        Self::DowngradeInfoSet,
    ];

    /// Classifies an action. Returns `None` for membership and v2 changes, which etcd does not
    /// time.
    pub(super) fn of(action: &Action) -> Option<Self> {
        Some(match action {
            Action::Put(_) => Self::Put,
            Action::DeleteRange(_) => Self::DeleteRange,
            Action::Txn(_) => Self::Txn,
            Action::Compact(_) => Self::Compaction,
            Action::LeaseGrant(_) => Self::LeaseGrant,
            Action::LeaseRevoke(_) | Action::LeaseEnd(_) => Self::LeaseRevoke,
            Action::LeaseCheckpoint(_) => Self::LeaseCheckpoint,
            Action::Alarm(_) | Action::RaisedAlarm(_) => Self::Alarm,
            Action::Publish(_) => Self::ClusterMemberAttrSet,
            Action::Auth(command) => Self::of_auth(command.change.as_ref()?),
            Action::Running(_) => Self::ClusterVersionSet,
            Action::Downgrade(_) => Self::DowngradeInfoSet,
            Action::Configuration(_)
            | Action::MemberChange(_)
            | Action::Voters(_)
            | Action::V2Change(_) => return None,
        })
    }

    fn of_auth(change: &Change) -> Self {
        match change {
            Change::Enable(_) => Self::AuthEnable,
            Change::Disable(_) => Self::AuthDisable,
            Change::UserAdd(_) => Self::AuthUserAdd,
            Change::UserDelete(_) => Self::AuthUserDelete,
            Change::UserChangePassword(_) => Self::AuthUserChangePassword,
            Change::UserGrantRole(_) => Self::AuthUserGrantRole,
            Change::UserRevokeRole(_) => Self::AuthUserRevokeRole,
            Change::RoleAdd(_) => Self::AuthRoleAdd,
            Change::RoleDelete(_) => Self::AuthRoleDelete,
            Change::RoleGrantPermission(_) => Self::AuthRoleGrantPermission,
            Change::RoleRevokePermission(_) => Self::AuthRoleRevokePermission,
            Change::LogIn(_) => Self::Authenticate,
        }
    }
}

/// Checks that `ALL` can be indexed by the enum's discriminant.
const _: () = {
    let mut at = 0;
    while at < Operation::ALL.len() {
        assert!(Operation::ALL[at] as usize == at, "ALL is in the order of Operation");
        at += 1;
    }
};
