//! The `user` commands. As in etcdctl, they have no timeout unless one is set explicitly.

use std::io::Write;

use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_client::password::{self, Password};
use quorate_common::grpc::stubs::etcdserverpb::auth_client::AuthClient;
use quorate_core::api::authpb::UserAddOptions;
use quorate_core::api::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use super::print::Printer;
use super::role;
use super::settings::Settings;

/// The flag that selects how `user add` and `user passwd` read a password.
#[derive(Args)]
pub(crate) struct Prompt {
    /// Prompt for the password; if false, read it from one line of stdin
    #[arg(long, default_value = "true")]
    interactive: bool,
}

/// The flags of `user add`.
#[derive(Args)]
pub(crate) struct Add {
    #[command(flatten)]
    prompt: Prompt,
    /// Password of the new user
    #[arg(long, default_value_t)]
    new_user_password: String,
    /// Create a user that authenticates only by client certificate
    #[arg(long)]
    no_password: bool,
}

/// The flags of `user get`.
#[derive(Args)]
pub(crate) struct Get {
    /// Also show the permissions of the user's roles
    #[arg(long)]
    detail: bool,
}

/// `user add <name>[:<password>]`
pub(crate) async fn add(
    flags: &Add,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [name] = string_args(args, "user add command requires user name as its argument")?;
    let request = add_request(flags, &name, |name| new_password(&flags.prompt, name))?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = request.clone();
            async move { AuthClient::new(channel).user_add(request).await }
        })
        .await?;
    let line = format!("User {} created", request.name);
    printer.auth_changed(line.as_bytes(), response.header.as_ref())
}

/// `user delete <name>`
pub(crate) async fn delete(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [name] = string_args(args, "user delete command requires user name as its argument")?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = AuthUserDeleteRequest { name: name.clone() };
            async move { AuthClient::new(channel).user_delete(request).await }
        })
        .await?;
    printer.auth_changed(format!("User {name} deleted").as_bytes(), response.header.as_ref())
}

/// `user get <name>`
pub(crate) async fn get(
    flags: &Get,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [name] = string_args(args, "user get command requires user name as its argument")?;
    let client = Client::with_given_timeout(settings)?;
    let response = client
        .call(RetryPolicy::Harmless, |channel| {
            let request = AuthUserGetRequest { name: name.clone() };
            async move { AuthClient::new(channel).user_get(request).await }
        })
        .await?;
    if !flags.detail {
        return printer.user_get(&name, &response);
    }
    // Only the roles follow `--write-out`. The lines around them are the same in every format.
    printer.line(&format!("User: {name}"))?;
    for role in response.roles {
        printer.line("")?;
        let request = AuthRoleGetRequest { role };
        printer.role_get(&request.role, &role::fetch_role(&client, &request).await?)?;
    }
    Ok(())
}

/// `user list`
pub(crate) async fn list(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = string_args(args, "user list command requires no arguments")?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Harmless, |channel| async move {
            AuthClient::new(channel).user_list(AuthUserListRequest {}).await
        })
        .await?;
    printer.user_list(&response)
}

/// `user passwd <name>`
pub(crate) async fn passwd(
    flags: &Prompt,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [name] = string_args(args, "user passwd command requires user name as its argument")?;
    let password = new_password(flags, &name)?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = AuthUserChangePasswordRequest {
                name: name.clone(),
                password: password.text().to_owned(),
                hashed_password: String::new(),
            };
            async move { AuthClient::new(channel).user_change_password(request).await }
        })
        .await?;
    printer.auth_changed(b"Password updated", response.header.as_ref())
}

/// `user grant-role <name> <role>`
pub(crate) async fn grant_role(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let missing = "user grant command requires user name and role name as its argument";
    let [user, role] = string_args(args, missing)?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = AuthUserGrantRoleRequest { user: user.clone(), role: role.clone() };
            async move { AuthClient::new(channel).user_grant_role(request).await }
        })
        .await?;
    let line = format!("Role {role} is granted to user {user}");
    printer.auth_changed(line.as_bytes(), response.header.as_ref())
}

/// `user revoke-role <name> <role>`
pub(crate) async fn revoke_role(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let missing = "user revoke-role requires user name and role name as its argument";
    let [name, role] = string_args(args, missing)?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = AuthUserRevokeRoleRequest { name: name.clone(), role: role.clone() };
            async move { AuthClient::new(channel).user_revoke_role(request).await }
        })
        .await?;
    let line = format!("Role {role} is revoked from user {name}");
    printer.auth_changed(line.as_bytes(), response.header.as_ref())
}

/// Converts exactly `COUNT` arguments to strings. Any other number fails with the message
/// `missing`.
pub(crate) fn string_args<const COUNT: usize>(
    args: &[Vec<u8>],
    missing: &str,
) -> Result<[String; COUNT], Failure> {
    let texts: Result<Vec<_>, _> = args.iter().map(|arg| text(arg)).collect();
    texts?.try_into().map_err(|_| invalid_argument(missing))
}

/// Converts an argument to a string.
pub(crate) fn text(arg: &[u8]) -> Result<String, Failure> {
    String::from_utf8(arg.to_vec()).map_err(|_| invalid_argument("a name is not valid UTF-8"))
}

/// Builds the request for a new user. The password comes from a flag, from `name:password`, or from
/// a prompt. If a flag decides it, a colon is part of the name.
fn add_request(
    flags: &Add,
    argument: &str,
    prompt: impl FnOnce(&str) -> Result<Password, Failure>,
) -> Result<AuthUserAddRequest, Failure> {
    let no_password = flags.no_password;
    let given = &flags.new_user_password;
    let (name, password) = match argument.split_once(':') {
        _ if no_password => (argument, Password::new("")),
        _ if !given.is_empty() => (argument, Password::new(given)),
        Some(("", _)) => return Err(invalid_argument("empty user name is not allowed")),
        Some((name, password)) => (name, Password::new(password)),
        None => (argument, prompt(argument)?),
    };
    Ok(AuthUserAddRequest {
        name: name.to_owned(),
        password: password.text().to_owned(),
        options: Some(UserAddOptions { no_password }),
        hashed_password: String::new(),
    })
}

fn new_password(flags: &Prompt, user: &str) -> Result<Password, Failure> {
    if flags.interactive {
        password::ask_new(user)
    } else {
        password::read(&mut std::io::stdin().lock())
    }
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::flags::{Parsed, parse};

    #[test]
    fn where_the_password_of_a_new_user_comes_from() {
        let request = |line: &str| {
            let Parsed { flags, args, .. } = parse(&line.split(' ').collect::<Vec<_>>()).unwrap();
            let [name] = string_args(&args, "").unwrap();
            let request = add_request(&flags, &name, |name| Ok(Password::new(&name.repeat(2))))?;
            let no_password = request.options.is_some_and(|options| options.no_password);
            Ok((request.name, request.password, no_password))
        };
        let table = [
            ("a", "a", "aa", false),
            ("a:b:c", "a", "b:c", false),
            ("a:", "a", "", false),
            ("a:b --new-user-password c", "a:b", "c", false),
            ("a:b --no-password", "a:b", "", true),
            ("a --no-password --new-user-password=c", "a", "", true),
        ];
        for (line, name, password, no_password) in table {
            let expected = (name.to_owned(), password.to_owned(), no_password);
            assert_eq!(request(line), Ok(expected), "{line}");
        }
        assert_eq!(request(":b"), Err(invalid_argument("empty user name is not allowed")));
    }

    #[test]
    fn string_args_checks_count_and_utf8() {
        let args = [b"a".to_vec(), b"b".to_vec()];
        assert_eq!(string_args(&args, "two"), Ok(["a".to_owned(), "b".to_owned()]));
        assert_eq!(string_args::<1>(&args, "one"), Err(invalid_argument("one")));
        assert_eq!(
            string_args::<1>(&[b"\xff".to_vec()], "one"),
            Err(invalid_argument("a name is not valid UTF-8"))
        );
    }
}
