//! `auth enable`, `auth disable` and `auth status`.

use std::io::Write;

use quorate_client::client::{Client, Repeat};
use quorate_client::failure::Failure;
use quorate_common::grpc::stubs::etcdserverpb::auth_client::AuthClient;
use quorate_core::api::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};

use super::print::Printer;
use super::settings::Settings;
use super::user::texts;

/// The error for enabling authentication when no user could disable it again.
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";

/// The name of the superuser and of its role.
const ROOT: &str = "root";

/// `auth enable`
///
/// The root user must exist. It is granted the root role if it lacks it.
pub async fn enable(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = texts(args, "auth enable command does not accept any arguments")?;
    let client = Client::new(settings)?;
    match ask_enable(&client).await {
        Err(failure) if failure.text == NO_ROOT_ROLE => {
            grant_root(&client).await?;
            ask_enable(&client).await?;
        }
        answer => answer?,
    }
    printer.line("Authentication Enabled")
}

async fn ask_enable(client: &Client) -> Result<(), Failure> {
    let answer = client.call(Repeat::Never, |channel| async move {
        AuthClient::new(channel).auth_enable(AuthEnableRequest {}).await
    });
    answer.await.map(drop)
}

async fn grant_root(client: &Client) -> Result<(), Failure> {
    client
        .call(Repeat::Never, |channel| async move {
            let request = AuthRoleAddRequest { name: ROOT.to_owned() };
            AuthClient::new(channel).role_add(request).await
        })
        .await?;
    client
        .call(Repeat::Never, |channel| async move {
            let request = AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() };
            AuthClient::new(channel).user_grant_role(request).await
        })
        .await?;
    Ok(())
}

/// `auth disable`
pub async fn disable(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = texts(args, "auth disable command does not accept any arguments")?;
    Client::new(settings)?
        .call(Repeat::Never, |channel| async move {
            AuthClient::new(channel).auth_disable(AuthDisableRequest {}).await
        })
        .await?;
    printer.line("Authentication Disabled")
}

/// `auth status`
pub async fn status(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = texts(args, "auth status command does not accept any arguments")?;
    let answer = Client::new(settings)?
        .call(Repeat::Harmless, |channel| async move {
            AuthClient::new(channel).auth_status(AuthStatusRequest {}).await
        })
        .await?;
    printer.auth_status(&answer)
}
