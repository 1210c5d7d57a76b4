//! A JWT is rejected once users or roles have changed (AU-11, AU-14). Signatures are not simulated.

use std::sync::Arc;

use quorate_core::api::{Failure, Login, RequestError};
use quorate_core::router::Response;

use super::users::Users;
use super::{Permissions, access_denial, of_range};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::Check;
use crate::cluster::hooks::CallResult;
use crate::cluster::{Cluster, Name};
use crate::plan;
use crate::workloads::tokens::signed_read;

impl Users {
    /// Returns the error that a read with this JWT must get, if any.
    fn jwt_error(&self, login: &Login) -> Option<RequestError> {
        if !self.auth_enabled {
            return None;
        }
        if login.revision.is_some_and(|revision| revision < self.revision) {
            return Some(RequestError::OldToken);
        }
        if !self.is_valid(login) {
            return Some(RequestError::InvalidToken);
        }
        access_denial(self, Some(login), of_range(&signed_read()))
            .map(|_| RequestError::PermissionDenied)
    }
}

impl Permissions {
    /// Authentication succeeds, or fails for a valid reason.
    pub(crate) fn check_login(
        &self,
        cluster: &Cluster,
        member: usize,
        result: &CallResult,
    ) -> Check {
        let what = match result {
            Ok(Response::LoggedIn(..)) => return Ok(()),
            // The password may be mistyped, or the user deleted.
            Err(Failure::Unavailable(_) | Failure::Refused(RequestError::AuthFailed)) => {
                return Ok(());
            }
            Err(Failure::Refused(RequestError::AuthNotEnabled))
                if !self.is_auth_enabled(cluster, member) =>
            {
                return Ok(());
            }
            result => format!(
                "{} responds to Authenticate with {}; expected a token or an authentication \
                 failure",
                Name(member),
                wording::brief(result)
            ),
        };
        Violation::of(Invariant::Permissions, what)
    }

    fn is_auth_enabled(&self, cluster: &Cluster, member: usize) -> bool {
        let store = cluster.hosts[member].store();
        store.is_some_and(|store| self.at(store.applied().index.0).auth_enabled)
    }

    /// Checks the result of a read with a JWT. The member's store has not changed since the read.
    pub(crate) fn check_jwt_read(
        &mut self,
        cluster: &Cluster,
        member: usize,
        (user, revision): (u8, u64),
        result: &CallResult,
    ) -> Check {
        let Some(store) = cluster.hosts[member].store() else { return Ok(()) };
        let users = self.at(store.applied().index.0);
        let result = match result {
            Err(Failure::Unavailable(_)) => return Ok(()),
            Err(Failure::Refused(error)) => Some(*error),
            Ok(_) => None,
        };
        let user = Arc::from(plan::Name::Number(user).user());
        let expected = users.jwt_error(&Login { user, revision: Some(revision) });
        let expected = expected.or(cluster.is_corrupt(member).then_some(RequestError::Corrupt));
        if result != expected {
            let what = format!(
                "for a JWT of auth revision {revision}, {} returns the error {}",
                Name(member),
                wording::contrast(&result, &expected)
            );
            return Violation::of(Invariant::Permissions, what);
        }
        Ok(())
    }
}
