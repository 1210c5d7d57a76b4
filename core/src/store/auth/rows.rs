//! Converts the auth state to and from backend rows.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message;

use super::{Auth, PasswordHash, Permissions, ROOT, Roles, User};
use crate::api::authpb::Permission;
use crate::api::wire;
use crate::store::rows::{Damage, Row, RowKey};

impl Auth {
    /// Returns all auth rows. There are none before the first change.
    pub(in crate::store) fn rows(&self) -> impl Iterator<Item = Row> {
        let state = self.state_row().into_iter();
        let roles = self.roles.iter().map(|(name, role)| role_row(name, role));
        state.chain(roles).chain(self.users.iter().map(|(name, user)| user_row(name, user)))
    }

    /// Returns the row with the enabled flag and the auth revision.
    pub(super) fn state_row(&self) -> Option<Row> {
        let Self { enabled, revision, since, .. } = *self;
        let row = wire::AuthState { enabled, revision, since };
        (revision > 1 || enabled)
            .then(|| Row { key: RowKey::Auth.encode(), value: Some(row.encode_to_vec().into()) })
    }

    pub(super) fn user_row(&self, name: &str) -> Option<Row> {
        self.users.get(name).map(|user| user_row(name, user))
    }

    pub(super) fn role_row(&self, name: &str) -> Option<Row> {
        self.roles.get(name).map(|role| role_row(name, role))
    }

    /// Loads one row. Roles must come before users.
    pub(in crate::store) fn load(
        &mut self,
        row: RowKey<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Damage> {
        let corrupt = |what: &str| Damage::row(key, what);
        let reencoded = match row {
            RowKey::Auth => {
                let state = wire::AuthState::decode(value)
                    .map_err(|_| corrupt("is not a valid authentication state"))?;
                (self.enabled, self.revision, self.since) =
                    (state.enabled, state.revision, state.since);
                self.state_row()
            }
            RowKey::Role(name) => {
                let role = wire::Role::decode(value).map_err(|_| corrupt("is not a role"))?;
                let role = role.permissions.into_iter().map(|it| {
                    // Copied: the value may be a part of something much larger.
                    let (key, end) = (copy(&it.key), copy(&it.range_end));
                    ((key, end), it.perm_type)
                });
                self.roles.insert_mut(Arc::from(name), role.collect());
                self.role_row(name)
            }
            RowKey::User(name) => {
                let user = wire::User::decode(value).map_err(|_| corrupt("is not a user"))?;
                let roles: Roles = user.roles.iter().map(|role| Arc::from(role.as_str())).collect();
                if !roles.iter().all(|role| **role == *ROOT || self.roles.contains_key(role)) {
                    return Err(corrupt("has a role that does not exist"));
                }
                let password = (!user.no_password).then(|| PasswordHash(copy(&user.password)));
                self.insert_user(name, password, Arc::new(roles), user.since);
                self.user_row(name)
            }
            RowKey::Position
            | RowKey::Record(..)
            | RowKey::Lease(_)
            | RowKey::Members
            | RowKey::Version
            | RowKey::V2Node(_)
            | RowKey::V2Event(_)
            | RowKey::Alarm(_) => {
                return Err(corrupt("is not an authentication record"));
            }
        };
        if reencoded.is_none_or(|row| row.value.as_deref() != Some(value)) {
            return Err(corrupt("is not canonically encoded"));
        }
        Ok(())
    }
}

/// Converts a role's permissions to API messages.
pub(super) fn permissions(role: &Permissions) -> Vec<Permission> {
    let message = |((key, range_end), kind): (&(Bytes, Bytes), &i32)| Permission {
        perm_type: *kind,
        key: key.clone(),
        range_end: range_end.clone(),
    };
    role.iter().map(message).collect()
}

fn role_row(name: &str, role: &Permissions) -> Row {
    let value = wire::Role { permissions: permissions(role) };
    Row { key: RowKey::Role(name).encode(), value: Some(value.encode_to_vec().into()) }
}

fn user_row(name: &str, user: &User) -> Row {
    let value = wire::User {
        password: user.password.as_ref().map(|hash| hash.0.clone()).unwrap_or_default(),
        no_password: user.password.is_none(),
        roles: user.roles.iter().map(|role| role.to_string()).collect(),
        since: user.since,
    };
    Row { key: RowKey::User(name).encode(), value: Some(value.encode_to_vec().into()) }
}

fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
