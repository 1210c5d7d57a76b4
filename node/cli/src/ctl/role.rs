//! The `role` commands.
//!
//! A permission covers a key or a range. It can be revoked only with exactly the range that was
//! granted.

use std::io::Write;

use bytes::Bytes;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::grpc::stubs::etcdserverpb::auth_client::AuthClient;
use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};

use super::kv;
use super::print::Printer;
use super::settings::Settings;
use super::user::{self, string_args};

/// `role add <name>`
pub(crate) async fn add(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [name] = string_args(args, "role add command requires role name as its argument")?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = AuthRoleAddRequest { name: name.clone() };
            async move { AuthClient::new(channel).role_add(request).await }
        })
        .await?;
    printer.auth_changed(format!("Role {name} created").as_bytes(), response.header.as_ref())
}

/// `role delete <name>`
pub(crate) async fn delete(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [role] = string_args(args, "role delete command requires role name as its argument")?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = AuthRoleDeleteRequest { role: role.clone() };
            async move { AuthClient::new(channel).role_delete(request).await }
        })
        .await?;
    printer.auth_changed(format!("Role {role} deleted").as_bytes(), response.header.as_ref())
}

/// `role get <name>`
pub(crate) async fn get(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [role] = string_args(args, "role get command requires role name as its argument")?;
    let request = AuthRoleGetRequest { role };
    let response = fetch_role(&Client::with_given_timeout(settings)?, &request).await?;
    printer.role_get(&request.role, &response)
}

/// Fetches a role's permissions.
pub(crate) async fn fetch_role(
    client: &Client,
    request: &AuthRoleGetRequest,
) -> Result<AuthRoleGetResponse, Failure> {
    client
        .call(RetryPolicy::Harmless, |channel| {
            let request = request.clone();
            async move {
                AuthClient::new(channel)
                    .max_decoding_message_size(usize::MAX)
                    .role_get(request)
                    .await
            }
        })
        .await
}

/// `role list`
pub(crate) async fn list(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = string_args(args, "role list command requires no arguments")?;
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Harmless, |channel| async move {
            AuthClient::new(channel).role_list(AuthRoleListRequest {}).await
        })
        .await?;
    printer.role_list(&response)
}

/// `role grant-permission <name> read|write|readwrite <key> [<range_end>]`
pub(crate) async fn grant_permission(
    flags: &kv::Keys,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [name, kind, key, ends @ ..] = args else {
        let text = "role grant command requires role name, permission type, and key [endkey] as \
                    its argument";
        return Err(invalid_argument(text));
    };
    let perm_type = permission_type(&String::from_utf8_lossy(kind))?.into();
    let (key, range_end) = key_range(flags, key, ends.first())?;
    let request = AuthRoleGrantPermissionRequest {
        name: user::text(name)?,
        perm: Some(Permission { perm_type, key, range_end }),
    };
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = request.clone();
            async move { AuthClient::new(channel).role_grant_permission(request).await }
        })
        .await?;
    printer
        .auth_changed(format!("Role {} updated", request.name).as_bytes(), response.header.as_ref())
}

/// `role revoke-permission <name> <key> [<range_end>]`
pub(crate) async fn revoke_permission(
    flags: &kv::Keys,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [role, typed_key, ends @ ..] = args else {
        let text =
            "role revoke-permission command requires role name and key [endkey] as its argument";
        return Err(invalid_argument(text));
    };
    let (key, range_end) = key_range(flags, typed_key, ends.first())?;
    let request = AuthRoleRevokePermissionRequest { role: user::text(role)?, key, range_end };
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = request.clone();
            async move { AuthClient::new(channel).role_revoke_permission(request).await }
        })
        .await?;
    // An empty key is sent as a zero byte, but shown as it was typed.
    let target = match &*request.range_end {
        [] => [b"key ", typed_key.as_slice()].concat(),
        end => [b"range ", range(typed_key, end).as_slice()].concat(),
    };
    let role = format!(" is revoked from role {}", request.role);
    let line = [b"Permission of ", target.as_slice(), role.as_bytes()].concat();
    printer.auth_changed(&line, response.header.as_ref())
}

/// Formats a key range.
pub(crate) fn range(key: &[u8], end: &[u8]) -> Vec<u8> {
    match end {
        kv::ZERO => [b"[", key, b", <open ended>"].concat(),
        end => [b"[", key, b", ", end, b")"].concat(),
    }
}

fn permission_type(text: &str) -> Result<Type, Failure> {
    Type::from_str_name(&text.to_uppercase())
        .ok_or_else(|| invalid_argument(&format!("invalid permission type: {text}")))
}

/// Returns the key and range end for a request. As in etcdctl, the end is ignored if the key is
/// empty.
fn key_range(
    flags: &kv::Keys,
    key: &[u8],
    end: Option<&Vec<u8>>,
) -> Result<(Bytes, Bytes), Failure> {
    let kv::Keys { prefix, from_key } = *flags;
    let end = end.filter(|_| !key.is_empty());
    let range_end = match end {
        Some(_) if prefix => {
            return Err(invalid_argument("unexpected endkey argument with --prefix flag"));
        }
        Some(_) if from_key => {
            return Err(invalid_argument("unexpected endkey argument with --from-key flag"));
        }
        None if prefix && from_key => {
            return Err(invalid_argument("--from-key and --prefix flags are mutually exclusive"));
        }
        None if prefix => return Ok(kv::prefix(key)),
        None if from_key => kv::ZERO,
        Some(end) => end,
        None => &[],
    };
    let key = if key.is_empty() { kv::ZERO } else { key };
    Ok((Bytes::copy_from_slice(key), Bytes::copy_from_slice(range_end)))
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::flags::{Parsed, parse};

    fn range_of(line: &str) -> Result<(Bytes, Bytes), Failure> {
        let Parsed { flags, args, .. } = parse(&line.split(' ').collect::<Vec<_>>()).unwrap();
        key_range(&flags, &args[0], args.get(1))
    }

    #[test]
    fn ranges_on_the_wire() {
        let table = [
            ("a", "a", ""),
            ("a c x", "a", "c"),
            ("ab --prefix", "ab", "ac"),
            ("a --from-key", "a", "\0"),
            ("", "\0", ""),
            (" c", "\0", ""),
            (" --prefix", "\0", "\0"),
            (" --from-key", "\0", "\0"),
        ];
        for (line, key, end) in table {
            assert_eq!(range_of(line), Ok((key.into(), end.into())), "{line}");
        }
        for (line, text) in [
            ("a c --prefix", "unexpected endkey argument with --prefix flag"),
            ("a c --from-key", "unexpected endkey argument with --from-key flag"),
            ("a --from-key --prefix", "--from-key and --prefix flags are mutually exclusive"),
            (" --from-key --prefix", "--from-key and --prefix flags are mutually exclusive"),
        ] {
            assert_eq!(range_of(line), Err(invalid_argument(text)), "{line}");
        }
    }

    #[test]
    fn permission_type_is_case_insensitive() {
        assert_eq!(permission_type("ReadWrite"), Ok(Type::Readwrite));
        assert_eq!(permission_type("rw"), Err(invalid_argument("invalid permission type: rw")));
    }
}
