//! Everything that a migration carries over, as a running etcd reports it and as we convert it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::*;
use quorate_core::store::Step;
use quorate_server::internal::etcd::{self, Etcd};
use tonic::Code;

use super::client::{Client, PASSWORDS, alarm};
use crate::common::Server;

/// Facts by name.
#[derive(Default)]
pub(crate) struct State(BTreeMap<String, String>);

impl State {
    /// Converts the directory of a stopped etcd.
    pub(crate) fn converted(server: &Server) -> Result<Self, String> {
        let Etcd { store, members, .. } = etcd::read(&server.data, None)?;
        let mut state = Self::default();
        for (id, member) in members?.current {
            state.set(format!("member {id:x}"), (member.name, member.peer_urls, member.is_learner));
        }
        state.alarms(&store.alarms(0));
        for revision in 1..=store.revision() {
            if let Ok(Step::Done(range)) = store.range(&all_keys(revision), None, usize::MAX) {
                state.set(format!("revision {revision}"), range.kvs);
            }
        }
        for (id, span) in store.leases() {
            let keys: Vec<_> = store.keys_of(id).map(Bytes::copy_from_slice).collect();
            state.set(format!("lease {}", id.0), (span.ttl.0, keys));
        }
        state.set("auth enabled", store.auth().is_enabled());
        state.set("auth revision", store.auth().revision());
        for role in store.roles().roles {
            state.role(&role, store.role(&role).unwrap());
        }
        for user in store.users().users {
            let hash = store.auth().password(&user).ok().flatten();
            let hash = hash.map_or("", |hash| str::from_utf8(&hash.0).unwrap());
            let password = PASSWORDS.iter().find(|it| bcrypt::verify(it, hash).unwrap_or(false));
            state.set(format!("user {user}"), (store.user(&user).unwrap().roles, password));
        }
        Ok(state)
    }

    /// Queries a running etcd, and disarms its alarms to do so.
    pub(crate) fn served(server: &Server) -> Self {
        let (mut state, mut client) = (Self::default(), Client::new(server));
        state.set("auth enabled", client.authenticate("root", PASSWORDS[0]));
        // etcd may list a learner as a voter, so the roles come from the log output of its Raft.
        let log = server.log();
        let raft = log.lines().rfind(|it| it.contains("switched to configuration")).unwrap();
        let learners = raft.split_once("learners=").map_or("", |(_, learners)| learners);
        for it in client.call::<MemberListResponse>("Cluster/MemberList", ()).unwrap().members {
            let is_learner = learners.contains(&it.id.to_string());
            state.set(format!("member {:x}", it.id), (it.name, it.peer_ur_ls, is_learner));
        }
        let alarms = client.call::<AlarmResponse>("Maintenance/Alarm", ()).unwrap().alarms;
        state.alarms(&alarms);
        for it in alarms {
            client.run("Maintenance/Alarm", alarm(AlarmAction::Deactivate, it.alarm, it.member_id));
        }
        state.served_keys(&client);
        state.served_auth(&mut client);
        state
    }

    fn served_keys(&mut self, client: &Client) {
        let range = |revision| client.call::<RangeResponse>("KV/Range", all_keys(revision));
        for revision in 1..=range(0).unwrap().header.unwrap().revision {
            match range(revision) {
                Ok(range) => self.set(format!("revision {revision}"), range.kvs),
                Err(error) => assert!(error.message().contains("compacted"), "{error}"),
            }
        }
        let leases: LeaseLeasesResponse = client.call("Lease/LeaseLeases", ()).unwrap();
        for LeaseStatus { id } in leases.leases {
            let request = LeaseTimeToLiveRequest { id, keys: true };
            let mut lease: LeaseTimeToLiveResponse =
                client.call("Lease/LeaseTimeToLive", request).unwrap();
            lease.keys.sort();
            self.set(format!("lease {id}"), (lease.granted_ttl, lease.keys));
        }
    }

    fn served_auth(&mut self, client: &mut Client) {
        match client.call::<AuthStatusResponse>("Auth/AuthStatus", ()) {
            Ok(status) => self.set("auth revision", status.auth_revision),
            Err(error) => assert_eq!(error.code(), Code::Unimplemented),
        }
        for role in client.call::<AuthRoleListResponse>("Auth/RoleList", ()).unwrap().roles {
            let request = AuthRoleGetRequest { role: role.clone() };
            self.role(&role, client.call("Auth/RoleGet", request).unwrap());
        }
        let root = client.token.clone();
        for user in client.call::<AuthUserListResponse>("Auth/UserList", ()).unwrap().users {
            let password = PASSWORDS.iter().find(|password| client.authenticate(&user, password));
            client.token.clone_from(&root);
            let request = AuthUserGetRequest { name: user.clone() };
            let found: AuthUserGetResponse = client.call("Auth/UserGet", request).unwrap();
            self.set(format!("user {user}"), (found.roles, password));
        }
    }

    /// Returns the facts in which this conversion differs from etcd.
    pub(crate) fn differences(mut self, etcd: Self) -> Vec<String> {
        let mut found = Vec::new();
        for (name, theirs) in etcd.0 {
            let ours = self.0.remove(&name).unwrap_or_default();
            found.extend((ours != theirs).then(|| format!("{name}: {ours}, in etcd {theirs}")));
        }
        // Most releases of etcd 3.4 cannot report it.
        self.0.remove("auth revision");
        found.extend(self.0.iter().map(|(name, ours)| format!("{name}: {ours}, not in etcd")));
        found
    }

    fn alarms(&mut self, alarms: &[AlarmMember]) {
        alarms.iter().for_each(|alarm| self.set(format!("{alarm:?}"), true));
    }

    /// etcd may list a range twice. Releases differ in what they list for the root role.
    fn role(&mut self, name: &str, role: AuthRoleGetResponse) {
        let mut ranges = BTreeMap::<_, (bool, bool)>::new();
        for permission in role.perm.into_iter().filter(|_| name != "root") {
            let kind = permission.perm_type();
            let (read, write) = ranges.entry((permission.key, permission.range_end)).or_default();
            *read |= kind != Type::Write;
            *write |= kind != Type::Read;
        }
        self.set(format!("role {name}"), ranges);
    }

    fn set(&mut self, name: impl Into<String>, value: impl std::fmt::Debug) {
        self.0.insert(name.into(), format!("{value:?}"));
    }
}

fn all_keys(revision: i64) -> RangeRequest {
    RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..Default::default() }
}
