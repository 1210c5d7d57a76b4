//! The commands that migrate an etcd cluster of several members.
//!
//! Members that were stopped one after another hold different data, so all restore the same backup.
//! A restore creates only voters, and each of them counts toward the quorum. Learners and members
//! that never started are therefore added afterwards. A final backup has every revision that a
//! client has seen, so the restore keeps the history instead of bumping the revision.

use std::ffi::OsStr;
use std::path::Path;

use quorate_common::shell;
use quorate_server::internal::etcd::{Member, Members};

use super::flags::DEFAULT_TOKEN;

/// Explains how to migrate the cluster to which the data directory `data` belongs.
pub(crate) fn steps(members: &Members, data: &Path, wal: Option<&Path>, token: &str) -> String {
    let named = members.iter().map(|(id, member)| (unique_name(*id, member, members), member));
    let mut named: Vec<_> = named.collect();
    named.sort_by(|one, other| one.0.cmp(&other.0));
    let (restored, added): (Vec<_>, Vec<_>) =
        named.iter().partition(|(_, member)| !member.is_learner && !member.name.is_empty());
    let cluster = restored
        .iter()
        .flat_map(|(name, member)| member.peer_urls.iter().map(move |url| format!("{name}={url}")));
    let cluster = flag("initial-cluster", cluster.collect::<Vec<_>>().join(","));
    let token = (token != DEFAULT_TOKEN).then(|| flag("initial-cluster-token", token));
    let mut lines = vec![
        format!(
            "this etcd has {} members, which must all start from the same backup. Stop all of them, \
             then save each member's directory:",
            members.len()
        ),
        format!(
            "  quorate utl snapshot save{}{} backup.db",
            flag("data-dir", data),
            wal.map(|wal| flag("wal-dir", wal)).unwrap_or_default()
        ),
        "Use the backup with the highest term, and then the highest index, on every machine:"
            .to_owned(),
    ];
    lines.extend(restored.iter().map(|(name, member)| {
        format!(
            "  quorate utl snapshot restore backup.db --bump-revision 0{}{cluster}{}{}{}",
            flag("name", name),
            flag("initial-advertise-peer-urls", member.peer_urls.join(",")),
            flag("data-dir", format!("{name}.quorate")),
            token.as_deref().unwrap_or_default()
        )
    }));
    if !added.is_empty() {
        lines.push(
            "When the cluster runs, add the learners and members that never started:".to_owned(),
        );
    }
    lines.extend(added.iter().map(|(name, member)| {
        let learner = if member.is_learner { " --learner" } else { "" };
        let urls = flag("peer-urls", member.peer_urls.join(","));
        format!("  quorate ctl member add {}{learner}{urls}", shell::quote(name))
    }));
    lines.join("\n")
}

/// etcd allows empty and duplicate names, but `--initial-cluster` would merge such members.
fn unique_name(id: u64, member: &Member, members: &Members) -> String {
    let name = &member.name;
    if name.is_empty() || name.contains([',', '=']) {
        format!("member-{id:x}")
    } else if members.values().filter(|other| other.name == *name).count() > 1 {
        format!("{name}-{id:x}")
    } else {
        name.clone()
    }
}

fn flag(name: &str, value: impl AsRef<OsStr>) -> String {
    format!(" --{name} {}", shell::quote(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_names_stay_separate_members_and_flags_are_passed_on() {
        let member = |id: u64| {
            (
                id,
                Member {
                    name: "m".to_owned(),
                    peer_urls: vec![format!("u{id}")],
                    is_learner: false,
                },
            )
        };
        let text =
            steps(&[1, 2].map(member).into(), Path::new("my data"), Some(Path::new("w")), "t");
        for expected in [
            "save --data-dir 'my data' --wal-dir w backup.db",
            "--name m-2 --initial-cluster 'm-1=u1,m-2=u2' --initial-advertise-peer-urls u2",
            "restore backup.db --bump-revision 0 --name m-1",
            "--initial-cluster-token t",
        ] {
            assert!(text.contains(expected), "{text}");
        }
    }
}
