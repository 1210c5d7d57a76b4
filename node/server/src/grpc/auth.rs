//! The Auth service: users, roles and authentication.
//!
//! Plaintext passwords never reach the router. They are hashed or verified with `auth/`.

use std::sync::Arc;

use quorate_common::grpc::protocol::status;
use quorate_common::grpc::stubs::etcdserverpb::auth_server;
use quorate_common::net::remote::Remote;
use quorate_core::api::Response as Applied;
use quorate_core::api::etcdserverpb::{
    AuthDisableRequest, AuthDisableResponse, AuthEnableRequest, AuthEnableResponse,
    AuthRoleAddRequest, AuthRoleAddResponse, AuthRoleDeleteRequest, AuthRoleDeleteResponse,
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleGrantPermissionRequest,
    AuthRoleGrantPermissionResponse, AuthRoleListRequest, AuthRoleListResponse,
    AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse, AuthStatusRequest,
    AuthStatusResponse, AuthUserAddRequest, AuthUserAddResponse, AuthUserChangePasswordRequest,
    AuthUserChangePasswordResponse, AuthUserDeleteRequest, AuthUserDeleteResponse,
    AuthUserGetRequest, AuthUserGetResponse, AuthUserGrantRoleRequest, AuthUserGrantRoleResponse,
    AuthUserListRequest, AuthUserListResponse, AuthUserRevokeRoleRequest,
    AuthUserRevokeRoleResponse, AuthenticateRequest, AuthenticateResponse, ResponseHeader,
};
use quorate_core::api::wire::AuthCommand;
use quorate_core::api::wire::auth_command::Change;
use quorate_core::router::{Call, Request as RouterRequest, Response as RouterResponse};
use tonic::{Request, Response, Status, async_trait};
use tracing::field::display;

use super::{caller, serve, unexpected};
use crate::auth::PasswordCheck;
use crate::member::Member;

/// The Auth service.
pub(crate) struct Auth(pub Arc<Member>);

impl Auth {
    async fn change<T>(
        &self,
        request: Request<T>,
        change: impl FnOnce(T) -> Change,
    ) -> Result<Option<ResponseHeader>, Status> {
        let from = Remote::ip_in(request.extensions()).map(display);
        let request = request.map(change);
        let (description, user, role) = describe(request.get_ref());
        let (user, role) = (user.cloned(), role.cloned());
        let req = |change| RouterRequest::Auth(AuthCommand { change: Some(change) });
        match serve(&self.0, request, req).await? {
            RouterResponse::Applied(Applied::Auth(header)) => {
                tracing::info!(user, role, from, "{description}");
                Ok(header)
            }
            other => unexpected("change of users", &other),
        }
    }

    /// Hashes a new password. Hashing is expensive, so this first checks that the caller may set
    /// one.
    async fn hash<T>(&self, request: &Request<T>, password: String) -> Result<String, Status> {
        let caller = caller(&self.0, request.metadata(), request.extensions());
        let call = Call { caller, request: RouterRequest::AuthStatus };
        self.0.calls().call(call).await.map_err(status)?;
        self.0.auth.passwords.hash(password).await
    }
}

/// Returns the log message, user and role of a change.
fn describe(change: &Change) -> (&'static str, Option<&String>, Option<&String>) {
    match change {
        Change::Enable(_) => ("enabled authentication", None, None),
        Change::Disable(_) => ("disabled authentication", None, None),
        Change::UserAdd(it) => ("added a user", Some(&it.name), None),
        Change::UserDelete(it) => ("deleted a user", Some(&it.name), None),
        Change::UserChangePassword(it) => ("changed a password of a user", Some(&it.name), None),
        Change::UserGrantRole(it) => ("granted a role to a user", Some(&it.user), Some(&it.role)),
        Change::UserRevokeRole(it) => {
            ("revoked a role from a user", Some(&it.name), Some(&it.role))
        }
        Change::RoleAdd(it) => ("created a role", None, Some(&it.name)),
        Change::RoleDelete(it) => ("deleted a role", None, Some(&it.role)),
        Change::RoleGrantPermission(it) => ("granted a permission to a role", None, Some(&it.name)),
        Change::RoleRevokePermission(it) => {
            ("revoked a permission of a role", None, Some(&it.role))
        }
        Change::LogIn(it) => ("logged in", Some(&it.user), None),
    }
}

#[async_trait]
impl auth_server::Auth for Auth {
    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let auth = &self.0.auth;
        let caller = caller(&self.0, request.metadata(), request.extensions());
        let from = Remote::ip_in(request.extensions());
        let AuthenticateRequest { name: user, password } = request.into_inner();
        let (simple, token) = auth.new_token().map_err(Status::unavailable)?.unzip();
        let call = Call { caller, request: RouterRequest::LogIn { user: user.clone(), token } };
        let check = PasswordCheck { from, user, password };
        let (header, token) =
            match self.0.calls().authenticate(call, check).await.map_err(status)? {
                RouterResponse::Applied(Applied::LoggedIn { header, index }) => {
                    (header, simple.map(|token| token.text(index)).unwrap_or_default())
                }
                RouterResponse::LoggedIn(header, login) => {
                    (header, auth.sign(&login).map_err(status)?)
                }
                other => unexpected("log-in", &other),
            };
        Ok(Response::new(AuthenticateResponse { header, token }))
    }

    async fn user_add(
        &self,
        mut request: Request<AuthUserAddRequest>,
    ) -> Result<Response<AuthUserAddResponse>, Status> {
        let add = request.get_mut();
        let password = take_password(&mut add.password, &mut add.hashed_password)?;
        if !add.options.as_ref().is_some_and(|options| options.no_password) {
            request.get_mut().hashed_password = self.hash(&request, password).await?;
        }
        let header = self.change(request, Change::UserAdd).await?;
        Ok(Response::new(AuthUserAddResponse { header }))
    }

    async fn user_change_password(
        &self,
        mut request: Request<AuthUserChangePasswordRequest>,
    ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
        let change = request.get_mut();
        let password = take_password(&mut change.password, &mut change.hashed_password)?;
        // An empty password is stored as an empty hash, which no password matches (AU-23).
        if !password.is_empty() {
            request.get_mut().hashed_password = self.hash(&request, password).await?;
        }
        let header = self.change(request, Change::UserChangePassword).await?;
        Ok(Response::new(AuthUserChangePasswordResponse { header }))
    }

    async fn auth_enable(
        &self,
        request: Request<AuthEnableRequest>,
    ) -> Result<Response<AuthEnableResponse>, Status> {
        let header = self.change(request, Change::Enable).await?;
        Ok(Response::new(AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<AuthDisableRequest>,
    ) -> Result<Response<AuthDisableResponse>, Status> {
        let header = self.change(request, Change::Disable).await?;
        Ok(Response::new(AuthDisableResponse { header }))
    }

    async fn user_delete(
        &self,
        request: Request<AuthUserDeleteRequest>,
    ) -> Result<Response<AuthUserDeleteResponse>, Status> {
        let header = self.change(request, Change::UserDelete).await?;
        Ok(Response::new(AuthUserDeleteResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Result<Response<AuthUserGrantRoleResponse>, Status> {
        let header = self.change(request, Change::UserGrantRole).await?;
        Ok(Response::new(AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Result<Response<AuthUserRevokeRoleResponse>, Status> {
        let header = self.change(request, Change::UserRevokeRole).await?;
        Ok(Response::new(AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<AuthRoleAddRequest>,
    ) -> Result<Response<AuthRoleAddResponse>, Status> {
        let header = self.change(request, Change::RoleAdd).await?;
        Ok(Response::new(AuthRoleAddResponse { header }))
    }

    async fn role_delete(
        &self,
        request: Request<AuthRoleDeleteRequest>,
    ) -> Result<Response<AuthRoleDeleteResponse>, Status> {
        let header = self.change(request, Change::RoleDelete).await?;
        Ok(Response::new(AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<AuthRoleGrantPermissionResponse>, Status> {
        let header = self.change(request, Change::RoleGrantPermission).await?;
        Ok(Response::new(AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<AuthRoleRevokePermissionResponse>, Status> {
        let header = self.change(request, Change::RoleRevokePermission).await?;
        Ok(Response::new(AuthRoleRevokePermissionResponse { header }))
    }

    async fn auth_status(
        &self,
        request: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        match serve(&self.0, request, |_| RouterRequest::AuthStatus).await? {
            RouterResponse::AuthStatus(response) => Ok(Response::new(response)),
            other => unexpected("status of authentication", &other),
        }
    }

    async fn user_get(
        &self,
        request: Request<AuthUserGetRequest>,
    ) -> Result<Response<AuthUserGetResponse>, Status> {
        match serve(&self.0, request, |req| RouterRequest::User(req.name)).await? {
            RouterResponse::User(response) => Ok(Response::new(response)),
            other => unexpected("user", &other),
        }
    }

    async fn user_list(
        &self,
        request: Request<AuthUserListRequest>,
    ) -> Result<Response<AuthUserListResponse>, Status> {
        match serve(&self.0, request, |_| RouterRequest::Users).await? {
            RouterResponse::Users(response) => Ok(Response::new(response)),
            other => unexpected("list of users", &other),
        }
    }

    async fn role_get(
        &self,
        request: Request<AuthRoleGetRequest>,
    ) -> Result<Response<AuthRoleGetResponse>, Status> {
        match serve(&self.0, request, |req| RouterRequest::Role(req.role)).await? {
            RouterResponse::Role(response) => Ok(Response::new(response)),
            other => unexpected("role", &other),
        }
    }

    async fn role_list(
        &self,
        request: Request<AuthRoleListRequest>,
    ) -> Result<Response<AuthRoleListResponse>, Status> {
        match serve(&self.0, request, |_| RouterRequest::Roles).await? {
            RouterResponse::Roles(response) => Ok(Response::new(response)),
            other => unexpected("list of roles", &other),
        }
    }
}

/// Takes the new password out of a request. Client-supplied hashes are not supported, so a request
/// with only a hash is rejected instead of setting an empty password.
fn take_password(password: &mut String, hash: &mut String) -> Result<String, Status> {
    if !std::mem::take(hash).is_empty() && password.is_empty() {
        return Err(Status::invalid_argument("hashedPassword is not supported: send the password"));
    }
    Ok(std::mem::take(password))
}
