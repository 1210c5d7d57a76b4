//! The `member` commands and `move-leader`.
//!
//! Difference from etcd: peer URLs may also follow the name or ID, as in etcdctl v2. `member add`
//! then prints the v2 output.

use std::io::Write;

use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::go;
use quorate_common::grpc::stubs::etcdserverpb::cluster_client::ClusterClient;
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_core::api::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest, MoveLeaderRequest,
};

use super::flags::{Flag, Flags, Kind};
use super::print::Printer;
use super::settings::Settings;
use super::user::text;
use super::{endpoint, kv};

/// The flags of `member list`.
pub static LIST: [Flag; 1] = [Flag::new(
    "consistency",
    Kind::Text,
    "l",
    "read consistency: linearizable (l) or serializable (s)",
)];

/// The flags of `member add`.
pub static ADD: [Flag; 2] = [
    Flag::new("peer-urls", Kind::List, "", "comma separated peer URLs for the new member"),
    Flag::switch("learner", "indicates if the new member is raft learner"),
];
/// The flags of `member update`.
pub static UPDATE: [Flag; 1] =
    [Flag::new("peer-urls", Kind::List, "", "comma separated peer URLs for the updated member")];

/// `member add <name>`
pub async fn add(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let (name, peer_ur_ls) = name_and_peer_urls(flags, args, "member name not provided")?;
    // The server's error would not name the invalid URL.
    let is_url = |url: &&String| {
        ["http://", "https://", "unix:", "unixs:"].iter().any(|scheme| url.starts_with(scheme))
    };
    if let Some(url) = peer_ur_ls.iter().find(|url| !is_url(url)) {
        let text = format!("URL scheme must be http, https, unix, or unixs: {url}");
        return Err(Failure::new(Exit::Error, text));
    }
    let is_learner = flags.bool("learner");
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = MemberAddRequest { peer_ur_ls: peer_ur_ls.clone(), is_learner };
            async move { ClusterClient::new(channel).member_add(request).await }
        })
        .await?;
    let is_v2_syntax = flags.list("peer-urls").is_empty();
    printer.member_add(&name, is_v2_syntax, &response)
}

/// `member remove <memberID>`
pub async fn remove(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [id] = args else { return Err(invalid_argument("member ID is not provided")) };
    let id = member_id(&text(id)?)?;
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| async move {
            ClusterClient::new(channel).member_remove(MemberRemoveRequest { id }).await
        })
        .await?;
    printer.member_changed("removed from", id, response.header.as_ref(), &response)
}

/// `member update <memberID>`
pub async fn update(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let (id, peer_ur_ls) = name_and_peer_urls(flags, args, "member ID is not provided")?;
    let id = member_id(&id)?;
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = MemberUpdateRequest { id, peer_ur_ls: peer_ur_ls.clone() };
            async move { ClusterClient::new(channel).member_update(request).await }
        })
        .await?;
    printer.member_changed("updated in", id, response.header.as_ref(), &response)
}

/// `member promote <memberID>`
pub async fn promote(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [id] = args else { return Err(invalid_argument("member ID is not provided")) };
    let id = member_id(&text(id)?)?;
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| async move {
            ClusterClient::new(channel).member_promote(MemberPromoteRequest { id }).await
        })
        .await?;
    printer.member_changed("promoted in", id, response.header.as_ref(), &response)
}

/// Returns the name or ID, and the peer URLs from `--peer-urls` or the second argument.
fn name_and_peer_urls(
    flags: &Flags,
    args: &[Vec<u8>],
    missing: &str,
) -> Result<(String, Vec<String>), Failure> {
    let Some((first, others)) = args.split_first() else { return Err(invalid_argument(missing)) };
    let mut urls = flags.list("peer-urls");
    if let Some(more) = others.first().filter(|_| !urls.is_empty() || others.len() > 1) {
        return Err(invalid_argument(&format!(
            "too many arguments, did you mean --peer-urls={}",
            text(more)?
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

fn member_id(text: &str) -> Result<u64, Failure> {
    go::parse_unsigned_hex(text).map_err(|error| {
        invalid_argument(&format!("bad member ID arg ({error}), expecting ID in Hex"))
    })
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}

/// `member list`
pub async fn list(
    flags: &Flags,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let linearizable = !kv::is_serializable(flags)?;
    let response = fetch_members(settings, linearizable).await?;
    printer.member_list(&response)
}

/// Fetches the member list.
pub async fn fetch_members(
    settings: &Settings,
    linearizable: bool,
) -> Result<MemberListResponse, Failure> {
    Client::new(settings)?
        .call(RetryPolicy::of_read(!linearizable), |channel| async move {
            ClusterClient::new(channel).member_list(MemberListRequest { linearizable }).await
        })
        .await
}

/// `move-leader <id>`
///
/// Only the leader accepts this request, so it must be among the endpoints.
pub async fn move_leader(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [target] = args else {
        return Err(invalid_argument("move-leader command needs 1 argument"));
    };
    let target_id = go::parse_unsigned_hex(&String::from_utf8_lossy(target))
        .map_err(|error| invalid_argument(&error))?;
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
