//! The `member` commands and `move-leader`.
//!
//! Difference from etcd: peer URLs may also follow the name or ID, as in etcdctl v2. `member add`
//! then prints the v2 output. A unique name can take the place of a member ID.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::grpc::stubs::etcdserverpb::cluster_client::ClusterClient;
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_common::{go, shell, to_stderr};
use quorate_core::api::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest, MoveLeaderRequest,
};

use super::print::Printer;
use super::settings::Settings;
use super::user::text;
use super::{endpoint, flags, hint, kv};

/// How long to wait for a quorum to confirm the member list.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

/// The flags of `member add`.
#[derive(Args)]
pub(crate) struct Add {
    /// Comma-separated peer URLs of the new member
    #[arg(long)]
    peer_urls: Vec<String>,
    /// Add the member as a learner, which does not vote
    #[arg(long)]
    learner: bool,
}

/// The flags of `member update`.
#[derive(Args)]
pub(crate) struct Update {
    /// Comma-separated new peer URLs of the member
    #[arg(long)]
    peer_urls: Vec<String>,
}

/// `member add <name>`
pub(crate) async fn add(
    flags: &Add,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let (name, peer_ur_ls) =
        name_and_peer_urls(&flags.peer_urls, args, "member name not provided")?;
    // The server's error would not name the invalid URL.
    let is_url = |url: &&String| {
        ["http://", "https://", "unix:", "unixs:"].iter().any(|scheme| url.starts_with(scheme))
    };
    if let Some(url) = peer_ur_ls.iter().find(|url| !is_url(url)) {
        let text = format!("URL scheme must be http, https, unix, or unixs: {url}");
        return Err(Failure::new(Exit::Error, text));
    }
    let is_learner = flags.learner;
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = MemberAddRequest { peer_ur_ls: peer_ur_ls.clone(), is_learner };
            async move { ClusterClient::new(channel).member_add(request).await }
        })
        .await?;
    let is_v2_syntax = flags::list(&flags.peer_urls).is_empty();
    printer.member_add(&name, is_v2_syntax, &response)?;
    if !is_learner {
        // Scripts evaluate the standard output.
        to_stderr!(
            "Note: in a Quorate cluster, the new member does not vote until it has started and caught \
             up. `member list` does not show that. Wait until `quorate ctl status` reports no problems."
        );
    }
    Ok(())
}

/// `member remove <memberID>`
pub(crate) async fn remove(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [id] = args else { return Err(invalid_argument("member ID is not provided")) };
    let id = member_id(&text(id)?, settings).await?;
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| async move {
            ClusterClient::new(channel).member_remove(MemberRemoveRequest { id }).await
        })
        .await?;
    printer.member_changed("removed from", id, response.header.as_ref(), &response)
}

/// `member update <memberID>`
pub(crate) async fn update(
    flags: &Update,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let (id, peer_ur_ls) = name_and_peer_urls(&flags.peer_urls, args, "member ID is not provided")?;
    let id = member_id(&id, settings).await?;
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = MemberUpdateRequest { id, peer_ur_ls: peer_ur_ls.clone() };
            async move { ClusterClient::new(channel).member_update(request).await }
        })
        .await?;
    printer.member_changed("updated in", id, response.header.as_ref(), &response)
}

/// `member promote <memberID>`
pub(crate) async fn promote(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [id] = args else { return Err(invalid_argument("member ID is not provided")) };
    let id = member_id(&text(id)?, settings).await?;
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| async move {
            ClusterClient::new(channel).member_promote(MemberPromoteRequest { id }).await
        })
        .await?;
    printer.member_changed("promoted in", id, response.header.as_ref(), &response)
}

/// Returns the name or ID, and the peer URLs from `--peer-urls` or the second argument.
fn name_and_peer_urls(
    peer_urls: &[String],
    args: &[Vec<u8>],
    missing: &str,
) -> Result<(String, Vec<String>), Failure> {
    let Some((first, others)) = args.split_first() else { return Err(invalid_argument(missing)) };
    let mut urls = flags::list(peer_urls);
    if let Some(more) = others.first().filter(|_| !urls.is_empty() || others.len() > 1) {
        return Err(invalid_argument(&format!(
            "too many arguments, did you mean --peer-urls={}",
            shell::quote(text(more)?)
        )));
    }
    for other in others {
        urls.extend(text(other)?.split(',').map(str::to_owned));
    }
    urls.retain(|url| !url.is_empty());
    if urls.is_empty() {
        return Err(invalid_argument("member peer urls not provided"));
    }
    Ok((text(first)?, urls))
}

async fn member_id(text: &str, settings: &Settings) -> Result<u64, Failure> {
    let id = go::parse_unsigned_hex(text)
        .map_err(|error| format!("bad member ID arg ({error}), expecting ID in Hex"));
    resolve(text, id, settings).await
}

/// Resolves an ID or a name. `id` is the result of parsing `text`, with etcdctl's error.
async fn resolve(text: &str, id: Result<u64, String>, settings: &Settings) -> Result<u64, Failure> {
    let members = match latest_members(settings).await {
        Ok(response) => response.members,
        Err(failure) if hint::is_timeout(&failure.text) => return Err(failure),
        // An ID does not depend on the permission to list members.
        Err(failure) => return id.map_err(|_| failure),
    };
    match matching(&members, text, id.as_ref().ok().copied()).as_slice() {
        [] => id.map_err(|error| {
            to_stderr!("No member is named {text:?}; see `member list`.");
            invalid_argument(&error)
        }),
        [id] => Ok(*id),
        ids => {
            let ids = ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(", ");
            Err(invalid_argument(&format!("several members are named {text:?}; use an ID: {ids}")))
        }
    }
}

/// Returns the member with this ID if there is one, and otherwise all with this name.
fn matching(members: &[Member], name: &str, id: Option<u64>) -> Vec<u64> {
    if let Some(member) = members.iter().find(|member| Some(member.id) == id) {
        return vec![member.id];
    }
    // An unset shell variable must not select a member that has no name yet.
    let named = members.iter().filter(|member| !name.is_empty() && member.name == name);
    named.map(|member| member.id).collect()
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}

/// `member list`
pub(crate) async fn list(
    flags: &kv::Consistency,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let linearizable = !kv::is_serializable(flags)?;
    let response = fetch_members(settings, linearizable).await?;
    printer.member_list(&response)
}

/// Fetches the member list.
pub(crate) async fn fetch_members(
    settings: &Settings,
    linearizable: bool,
) -> Result<MemberListResponse, Failure> {
    Client::new(settings)?
        .call(RetryPolicy::of_read(!linearizable), |channel| async move {
            ClusterClient::new(channel).member_list(MemberListRequest { linearizable }).await
        })
        .await
}

/// Fetches the current member list or, without a quorum, the list that one member has.
pub(crate) async fn latest_members(settings: &Settings) -> Result<MemberListResponse, Failure> {
    let local = fetch_members(settings, false).await?;
    let confirmed = tokio::time::timeout(QUORUM_TIMEOUT, fetch_members(settings, true)).await;
    Ok(confirmed.ok().and_then(Result::ok).unwrap_or(local))
}

/// `move-leader <id>`
///
/// Only the leader accepts this request, so it must be among the endpoints.
pub(crate) async fn move_leader(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [target] = args else {
        return Err(invalid_argument("move-leader command needs 1 argument"));
    };
    let target = String::from_utf8_lossy(target);
    let target_id = resolve(&target, go::parse_unsigned_hex(&target), settings).await?;
    for endpoint in &settings.endpoints {
        let status = endpoint::status_of(endpoint, settings).await?;
        let id = status.header.map_or(0, |header| header.member_id);
        if id != status.leader {
            continue;
        }
        let response = Client::to(std::slice::from_ref(endpoint), settings)?
            .call(RetryPolicy::Never, |channel| async move {
                let request = MoveLeaderRequest { target_id };
                MaintenanceClient::new(channel).move_leader(request).await
            })
            .await?;
        return printer.move_leader(id, target_id, &response);
    }
    Err(invalid_argument(&format!(
        "no leader endpoint given at [{}]",
        settings.endpoints.join(" ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_id_takes_precedence_over_a_name() {
        let members = [(0xa, "b"), (1, "a"), (2, "twin"), (3, "twin"), (4, "")]
            .map(|(id, name)| Member { id, name: name.to_owned(), ..Member::default() });
        for (text, ids) in
            [("a", &[0xa][..]), ("b", &[0xa]), ("twin", &[2, 3]), ("c", &[]), ("", &[])]
        {
            assert_eq!(matching(&members, text, go::parse_unsigned_hex(text).ok()), ids, "{text}");
        }
    }
}
