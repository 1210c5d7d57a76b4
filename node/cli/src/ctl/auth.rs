//! `auth enable`, `auth disable` and `auth status`.

use std::io::Write;

use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::Failure;
use quorate_common::grpc::stubs::etcdserverpb::auth_client::AuthClient;
use quorate_core::api::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};

use super::print::Printer;
use super::settings::Settings;
use super::user::string_args;

/// The error for enabling authentication when no user could disable it again.
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";

/// The name of the superuser and of its role.
const ROOT: &str = "root";

/// `auth enable`
///
/// The root user must exist. It is granted the root role if it lacks it.
pub(crate) async fn enable(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = string_args(args, "auth enable command does not accept any arguments")?;
    let client = Client::new(settings)?;
    match send_enable(&client).await {
        Err(failure) if failure.text == NO_ROOT_ROLE => {
            grant_root(&client).await?;
            send_enable(&client).await.map_err(|failure| failure.partial_if(true))?;
        }
        response => response?,
    }
    printer.line("Authentication Enabled")
}

async fn send_enable(client: &Client) -> Result<(), Failure> {
    let response = client.call(RetryPolicy::Never, |channel| async move {
        AuthClient::new(channel).auth_enable(AuthEnableRequest {}).await
    });
    response.await.map(drop)
}

async fn grant_root(client: &Client) -> Result<(), Failure> {
    client
        .call(RetryPolicy::Never, |channel| async move {
            let request = AuthRoleAddRequest { name: ROOT.to_owned() };
            AuthClient::new(channel).role_add(request).await
        })
        .await?;
    client
        .call(RetryPolicy::Never, |channel| async move {
            let request = AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() };
            AuthClient::new(channel).user_grant_role(request).await
        })
        .await
        .map_err(|failure| failure.partial_if(true))?;
    Ok(())
}

/// `auth disable`
pub(crate) async fn disable(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = string_args(args, "auth disable command does not accept any arguments")?;
    Client::new(settings)?
        .call(RetryPolicy::Never, |channel| async move {
            AuthClient::new(channel).auth_disable(AuthDisableRequest {}).await
        })
        .await?;
    printer.line("Authentication Disabled")
}

/// `auth status`
pub(crate) async fn status(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = string_args(args, "auth status command does not accept any arguments")?;
    let response = Client::new(settings)?
        .call(RetryPolicy::Harmless, |channel| async move {
            AuthClient::new(channel).auth_status(AuthStatusRequest {}).await
        })
        .await?;
    printer.auth_status(&response)
}
