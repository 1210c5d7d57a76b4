//! Random requests of every kind. Few names are used, so that requests conflict and many fail.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::authpb::{Permission, UserAddOptions};
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::compare::TargetUnion;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::*;
use quorate_core::random::Random;
use tokio::net::TcpSocket;

use super::client::{Client, PASSWORDS, alarm, list};
use crate::common::Server;

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
/// The names of users and roles.
const NAMES: [&str; 3] = ["ann", "bob", "eve"];

/// Generates the random parts of requests.
pub(crate) struct Dice(Random);

impl Dice {
    pub(crate) fn below(&mut self, bound: u64) -> i64 {
        self.0.below(bound).cast_signed()
    }

    pub(crate) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize].clone()
    }

    fn lease(&mut self) -> i64 {
        self.pick(&[1, 2, -3])
    }

    fn keys(&mut self) -> (Bytes, Bytes) {
        (self.pick(&KEYS).into(), self.pick(&["", "", "", "", "c", "e", "\0"]).into())
    }

    fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.one_in(12), self.one_in(12));
        PutRequest {
            key: self.pick(&KEYS).into(),
            value: if ignore_value { Bytes::new() } else { self.below(99).to_string().into() },
            lease: if !ignore_lease && self.one_in(3) { self.lease() } else { 0 },
            prev_kv: self.one_in(5),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        let (key, range_end) = self.keys();
        DeleteRangeRequest { key, range_end, prev_kv: self.one_in(5) }
    }

    fn compare(&mut self) -> Compare {
        let ((key, range_end), target) = (self.keys(), self.below(5) as i32);
        let target_union = Some(match target {
            0 => TargetUnion::Version(self.below(3)),
            1 => TargetUnion::CreateRevision(self.below(9)),
            2 => TargetUnion::ModRevision(self.below(9)),
            3 => TargetUnion::Value("5".into()),
            _ => TargetUnion::Lease(self.lease()),
        });
        Compare { result: self.below(4) as i32, target, key, range_end, target_union }
    }

    fn txn(&mut self, depth: u64) -> TxnRequest {
        TxnRequest {
            compare: (0..self.below(2)).map(|_| self.compare()).collect(),
            success: list((0..=self.below(2)).map(|_| self.operation(depth))),
            failure: list((0..self.below(2)).map(|_| self.operation(depth))),
        }
    }

    fn operation(&mut self, depth: u64) -> Op {
        match self.below(8 + depth) {
            // etcd panics if a put keeps a part of a key that its transaction has deleted.
            0..5 => Op::RequestPut(PutRequest {
                ignore_value: false,
                ignore_lease: false,
                ..self.put()
            }),
            5..7 => Op::RequestDeleteRange(self.delete()),
            7 => {
                let ((key, range_end), revision) = (self.keys(), self.pick(&[0, 0, 0, 0, 2, 20]));
                Op::RequestRange(RangeRequest { key, range_end, revision, ..Default::default() })
            }
            _ => Op::RequestTxn(self.txn(depth - 1)),
        }
    }
}

pub(crate) struct Workload {
    pub dice: Dice,
    pub client: Client,
    /// Each request with its result.
    pub history: Vec<String>,
    user: &'static str,
    tokens: BTreeMap<&'static str, String>,
    alarms: Vec<(i32, u64)>,
    /// The members in the order of their addition. Only the first is running, and is a voter.
    members: Vec<u64>,
    /// Ports for peer URLs. They are reserved, and reject connections.
    ports: [TcpSocket; 5],
}

impl Workload {
    pub(crate) fn new(etcd: &Server, seed: u64) -> Self {
        let (mut dice, client) = (Dice(Random::new(seed)), Client::new(etcd));
        let own: MemberListResponse = client.call("Cluster/MemberList", ()).unwrap();
        client.add_user("root");
        for (name, key, end) in [("ann", "a", "e"), ("bob", "b", "\0")] {
            client.add_user(name);
            let perm = Some(Permission { perm_type: 2, key: key.into(), range_end: end.into() });
            let grant = AuthRoleGrantPermissionRequest { name: name.into(), perm };
            client.run("Auth/RoleGrantPermission", grant);
        }
        if !dice.one_in(4) {
            client.run("Auth/AuthEnable", ());
        }
        let ports = [(); 5].map(|()| TcpSocket::new_v4().unwrap());
        ports.iter().for_each(|port| port.bind(([127, 0, 0, 1], 0).into()).unwrap());
        let (history, user, tokens, alarms) = Default::default();
        Self {
            dice,
            client,
            history,
            user,
            tokens,
            alarms,
            members: vec![own.members[0].id],
            ports,
        }
    }

    pub(crate) fn run(&mut self, requests: i64) {
        for _ in 0..requests {
            let kind = self.dice.below(20);
            let is_root = kind >= 13 && !self.dice.one_in(4);
            let user =
                self.dice.pick(&["root", "root", "root", "ann", "ann", "bob", "bob", "eve", ""]);
            self.act_as(if is_root { "root" } else { user });
            match kind {
                0..10 => self.key_request(),
                10..13 => self.lease_request(),
                13..16 => self.auth_request(),
                16..18 => self.alarm_request(),
                _ => self.member_request(),
            }
        }
    }

    /// Sometimes reuses a token, which may be outdated.
    fn act_as(&mut self, user: &'static str) {
        self.user = user;
        self.client.token = self.tokens.remove(user);
        let renews = self.dice.one_in(2) || self.client.token.is_none();
        if !renews || PASSWORDS.iter().any(|password| self.client.authenticate(user, password)) {
            self.tokens.extend(self.client.token.clone().map(|token| (user, token)));
        }
    }

    fn call<R: Message + Default + 'static>(
        &mut self,
        method: &str,
        request: impl Message + Debug + 'static,
    ) -> Option<R> {
        let line = format!("{}: {method} {request:?}", self.user);
        let result = self.client.call(method, request);
        let outcome = result.as_ref().map_or_else(|error| error.message(), |_| "ok");
        self.history.push(format!("{line}: {outcome}"));
        result.ok()
    }

    fn send<M: Message + Debug + 'static>(
        &mut self,
        method: &str,
        draw: impl FnOnce(&mut Dice) -> M,
    ) {
        let request = draw(&mut self.dice);
        self.call::<()>(method, request);
    }

    fn key_request(&mut self) {
        match self.dice.below(20) {
            0..10 => self.send("KV/Put", Dice::put),
            10..12 => self.send("KV/DeleteRange", Dice::delete),
            12..19 => self.send("KV/Txn", |dice| dice.txn(2)),
            _ => self.send("KV/Compact", |dice| CompactionRequest {
                revision: dice.below(12),
                physical: true,
            }),
        }
    }

    /// No lease expires during the test.
    fn lease_request(&mut self) {
        let (id, ttl) = (self.dice.lease(), self.dice.pick(&[600, 700, 800, 900, i64::MAX]));
        match self.dice.below(5) {
            0..3 => self.send("Lease/LeaseGrant", |_| LeaseGrantRequest { id, ttl }),
            _ => self.send("Lease/LeaseRevoke", |_| LeaseRevokeRequest { id }),
        }
    }

    fn auth_request(&mut self) {
        let dice = &mut self.dice;
        let [name, role, password] =
            [&NAMES[..], &NAMES, &PASSWORDS].map(|all| dice.pick(all).to_owned());
        let [key, range_end] = [&KEYS[..2], &["", "e", "\0"]].map(|all| dice.pick(all).into());
        let reads =
            ["Auth/UserGet", "Auth/RoleGet", "Auth/UserList", "Auth/RoleList", "Auth/AuthStatus"];
        let read = dice.pick(&reads);
        match dice.below(22) {
            0..2 => self.send("Auth/AuthEnable", |_| ()),
            2 => self.send("Auth/AuthDisable", |_| ()),
            3..5 => self.send("Auth/UserAdd", |dice| {
                let options = Some(UserAddOptions { no_password: dice.one_in(4) });
                AuthUserAddRequest { name, password, options, ..Default::default() }
            }),
            5 => self.send("Auth/UserDelete", |_| AuthUserDeleteRequest { name }),
            6 => self.send("Auth/UserChangePassword", |_| AuthUserChangePasswordRequest {
                name,
                password,
                ..Default::default()
            }),
            7..9 => self.send("Auth/UserGrantRole", |dice| {
                let role = if dice.one_in(4) { "root".into() } else { role };
                AuthUserGrantRoleRequest { user: name, role }
            }),
            9 => self.send("Auth/UserRevokeRole", |_| AuthUserRevokeRoleRequest { name, role }),
            10 => self.send("Auth/RoleAdd", |_| AuthRoleAddRequest { name }),
            11 => self.send("Auth/RoleDelete", |_| AuthRoleDeleteRequest { role }),
            12..18 => self.send("Auth/RoleGrantPermission", |dice| {
                let perm = Some(Permission { perm_type: dice.below(3) as i32, key, range_end });
                AuthRoleGrantPermissionRequest { name, perm }
            }),
            18..20 => self.send("Auth/RoleRevokePermission", |_| AuthRoleRevokePermissionRequest {
                role,
                key,
                range_end,
            }),
            _ => self.send(read, |_| ()),
        }
    }

    fn alarm_request(&mut self) {
        let (action, (kind, member)) = if !self.alarms.is_empty() && !self.dice.one_in(4) {
            (AlarmAction::Deactivate, self.dice.pick(&self.alarms))
        } else {
            let actions = [AlarmAction::Activate, AlarmAction::Deactivate, AlarmAction::Get];
            (
                self.dice.pick(&actions),
                (self.dice.pick(&[0, 1, 1, 1, 2, 2]), self.dice.pick(&[1, 2])),
            )
        };
        let is_done = self.call::<()>("Maintenance/Alarm", alarm(action, kind, member)).is_some();
        if is_done && action != AlarmAction::Get {
            self.alarms.retain(|it| *it != (kind, member));
            self.alarms.extend((action == AlarmAction::Activate).then_some((kind, member)));
        }
    }

    fn member_request(&mut self) {
        let urls = self.ports.each_ref().map(|it| format!("http://{}", it.local_addr().unwrap()));
        let first = self.dice.below(4) as usize;
        let peer_ur_ls = urls[first..=first + self.dice.below(2) as usize].to_vec();
        let (id, added) = (self.dice.pick(&self.members), self.members[1..].last().copied());
        match self.dice.below(8) {
            0..2 => {
                let add = MemberAddRequest { peer_ur_ls, is_learner: true };
                let added: Option<MemberAddResponse> = self.call("Cluster/MemberAdd", add);
                self.members.extend(added.and_then(|it| it.member).map(|member| member.id));
            }
            2..5 => self.send("Cluster/MemberUpdate", |_| MemberUpdateRequest { id, peer_ur_ls }),
            5..7 => self
                .send("Cluster/MemberRemove", |_| MemberRemoveRequest { id: added.unwrap_or(1) }),
            _ => self.send("Cluster/MemberPromote", |_| MemberPromoteRequest { id }),
        }
    }
}
