//! A cluster on loopback, with a proxy on the links between its members.
//!
//! ```text
//! port + 3 n       the client port of member n
//! port + 3 n + 1   its real peer port, which is not advertised
//! port + 3 n + 2   its advertised peer port, where the proxy listens
//! ```

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::address::Address;
use crate::client::connect;
use crate::faults::disk;
use crate::forward::{Forwarder, ProcessGroups, Rules};
use crate::member::{Arguments, Member};
use crate::schedule::Schedule;
use crate::wire::api;
use crate::wire::api::kv_client::KvClient;
use crate::wire::api::maintenance_client::MaintenanceClient;

/// The number of ports per member.
pub(crate) const PORTS: u16 = 3;
const RPC_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The members and their peer proxy.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The members' processes.
    pub members: Vec<Member>,
    /// The members' client addresses, in the same order.
    pub addresses: Arc<[Address]>,
    forwarder: Forwarder,
}

impl Cluster {
    /// Prepares the cluster for a schedule in `directory`, without starting any member.
    ///
    /// # Errors
    /// A port is in use, or a size-limited file system cannot be mounted.
    pub(crate) async fn new(
        schedule: &Schedule,
        command: &[String],
        directory: &Path,
        port: u16,
    ) -> Result<Self, String> {
        let indexes = || (0..).zip(1..=schedule.members);
        let port = |index: u16, offset: u16| port + PORTS * index + offset;
        let addresses: Arc<[Address]> =
            indexes().map(|(n, name)| Address::new(format!("m{name}"), port(n, 0))).collect();
        let groups = Arc::new(ProcessGroups::new(schedule.members));
        let routes: Vec<(u16, u16)> = indexes().map(|(n, _)| (port(n, 2), port(n, 1))).collect();
        let forwarder = Forwarder::start(&routes, Arc::clone(&groups)).await;
        let forwarder =
            forwarder.map_err(|error| format!("cannot start the peer proxy: {error}"))?;
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let list = addresses
            .iter()
            .zip(&routes)
            .map(|(address, (proxy_port, _))| format!("{}={}", address.name(), url(*proxy_port)));
        let list = list.collect::<Vec<_>>().join(",");
        let member = |(index, address): (usize, &Address)| {
            let (proxy_port, peer) = routes[index];
            let data = directory.join(address.name()).join("data");
            let mut flags = vec![
                format!("--name={}", address.name()),
                format!("--data-dir={}", data.display()),
                format!("--listen-client-urls={}", address.url()),
                format!("--advertise-client-urls={}", address.url()),
                format!("--listen-peer-urls={}", url(peer)),
                format!("--initial-advertise-peer-urls={}", url(proxy_port)),
                format!("--initial-cluster={list}"),
                "--initial-cluster-state=new".to_owned(),
            ];
            flags.extend(schedule.flags.iter().cloned());
            let log = directory.join(format!("{}.log", address.name()));
            let arguments = Arguments { command: command.to_vec(), flags, data, log };
            Member::new(index, Arc::clone(&addresses), Arc::clone(&groups), arguments)
        };
        let members: Vec<Member> = addresses.iter().enumerate().map(member).collect();
        for index in schedule.small_disks() {
            let mounted = disk::create(members[index].disk());
            mounted.map_err(|error| format!("cannot mount a size-limited file system: {error}"))?;
        }
        Ok(Self { members, addresses, forwarder })
    }

    /// Kills the members, and waits until their ports are free.
    pub(crate) async fn close(self) {
        drop(self.members);
        self.forwarder.close().await;
    }

    /// Replaces the proxy's rules for all links.
    pub(crate) fn set_link_rules(&self, rules: Rules) {
        self.forwarder.set_rules(rules);
    }

    /// Waits until every started member serves a linearizable read.
    ///
    /// # Errors
    /// A member times out or exits.
    pub(crate) async fn ready(&mut self, limit: Duration) -> Result<(), String> {
        let deadline = Instant::now() + limit;
        for index in 0..self.members.len() {
            if self.members[index].is_started() {
                self.wait_until_serving(index, deadline).await?;
            }
        }
        Ok(())
    }

    /// Waits until one member serves a linearizable read.
    ///
    /// # Errors
    /// The deadline passes, or the member exits.
    pub(crate) async fn wait_until_serving(
        &mut self,
        index: usize,
        deadline: Instant,
    ) -> Result<(), String> {
        let name = self.members[index].name().to_owned();
        let mut last = "connection failed".to_owned();
        loop {
            if let Some(status) = self.members[index].exit_status() {
                return Err(format!("{name} exited unexpectedly ({status})"));
            }
            if Instant::now() >= deadline {
                return Err(format!("timed out waiting for {name}: {last}"));
            }
            match read(&self.addresses[index]).await {
                Ok(()) => return Ok(()),
                Err(error) => last = error,
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Disarms all alarms, as an operator does after freeing disk space.
    ///
    /// # Errors
    /// The first member does not do so in time.
    pub(crate) async fn disarm_alarms(&self) -> Result<(), String> {
        let channel = connect(&self.addresses[0]).await.ok_or("cannot connect to a member")?;
        let mut client = MaintenanceClient::new(channel);
        let list = api::AlarmRequest::default();
        let alarms = timeout(RPC_TIMEOUT, client.alarm(list)).await;
        let alarms = alarms.map_err(|_| "timed out listing alarms")?.map_err(|s| s.to_string())?;
        for api::AlarmMember { member_id, alarm } in alarms.into_inner().alarms {
            let action = api::alarm_request::AlarmAction::Deactivate.into();
            let disarm = api::AlarmRequest { action, member_id, alarm };
            let disarmed = timeout(RPC_TIMEOUT, client.alarm(disarm)).await;
            disarmed
                .map_err(|_| "timed out disarming an alarm")?
                .map_err(|status| status.to_string())?;
        }
        Ok(())
    }

    /// Waits until all members report the same revision, hash and compact revision.
    ///
    /// # Errors
    /// They still differ or fail to respond after `limit`.
    pub(crate) async fn wait_until_consistent(&self, limit: Duration) -> Result<(), String> {
        let deadline = Instant::now() + limit;
        loop {
            let seen = self.hashes().await;
            let error = match &seen {
                Ok(hashes) if hashes.windows(2).all(|two| two[0].1 == two[1].1) => return Ok(()),
                Ok(hashes) => format!(
                    "members have diverged (hash, compaction revision): {}",
                    hashes
                        .iter()
                        .map(|(name, hash)| format!("{name} {hash:x?}"))
                        .collect::<Vec<_>>()
                        .join(", "),
                ),
                Err(error) => error.clone(),
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            sleep(POLL_INTERVAL * 4).await;
        }
    }

    /// Returns each member's keyspace hash and compact revision, at the latest revision.
    async fn hashes(&self) -> Result<Vec<(String, (u32, i64))>, String> {
        let mut clients = Vec::new();
        let mut newest = 0;
        for address in self.addresses.iter() {
            let channel = connect(address).await.ok_or("cannot connect to a member")?;
            let mut client = MaintenanceClient::new(channel);
            let status = timeout(RPC_TIMEOUT, client.status(api::StatusRequest {})).await;
            let status =
                status.map_err(|_| "Status request timed out")?.map_err(|s| s.to_string())?;
            newest = newest.max(status.into_inner().header.map_or(0, |header| header.revision));
            clients.push((address.name().to_owned(), client));
        }
        let mut hashes = Vec::new();
        for (name, mut client) in clients {
            // At an explicit compact revision, only some members may remember an earlier hash.
            let request = api::HashKvRequest { revision: 0 };
            let response = timeout(RPC_TIMEOUT * 3, client.hash_kv(request)).await;
            let response = response.map_err(|_| format!("HashKV timed out on {name}"))?;
            let response =
                response.map_err(|s| format!("HashKV failed on {name}: {}", s.message()))?;
            if response.get_ref().header.is_none_or(|header| header.revision != newest) {
                return Err(format!("{name} is not at revision {newest}"));
            }
            hashes.push((name, (response.get_ref().hash, response.get_ref().compact_revision)));
        }
        Ok(hashes)
    }
}

async fn read(address: &Address) -> Result<(), String> {
    let channel = connect(address).await.ok_or("connection failed")?;
    let request = api::RangeRequest { key: b"k0".to_vec(), keys_only: true, ..Default::default() };
    let result = timeout(RPC_TIMEOUT, KvClient::new(channel).range(request)).await;
    let result = result.map_err(|_| "read timed out")?;
    result.map(|_| ()).map_err(|status| status.message().to_owned())
}
