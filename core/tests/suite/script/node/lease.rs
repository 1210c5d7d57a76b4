//! Script commands for leases. Lease IDs are small numbers, and may be negative.

use bytes::Bytes;
use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::request::{self, Request, RequestLimits};
use quorate_core::types::{LeaseId, LeaseLife, RequestId, Ticks};
use quorate_testkit::single_member::propose;

use super::Node;
use crate::script::{Words, number};

impl Node {
    /// Runs a lease command.
    pub(crate) fn run_lease(&mut self, verb: &str, words: &mut Words<'_>) -> Result<(), String> {
        match verb {
            "grant" | "revoke" | "hold-with" | "renew" | "ttl" => {
                let mut requests = Vec::new();
                while !words.0.is_empty() {
                    requests.push(self.lease_request(verb, words)?);
                }
                self.handle(requests);
            }
            "doze" => {
                let ticks = Ticks(number(words.next()?)?);
                self.handle([Input::Tick(ticks)]);
            }
            "leases" => self.lines.push(self.leases()),
            unknown => return Err(format!("there is no command {unknown:?}")),
        }
        Ok(())
    }

    fn lease_request(&mut self, verb: &str, words: &mut Words<'_>) -> Result<Input, String> {
        let lease = LeaseId(number(words.next()?)?);
        let id = self.waiters.id();
        let request = match verb {
            "grant" => {
                let (ttl, floor) = (number(words.next()?)?, self.config.lease_floor());
                let grant = LeaseGrantRequest { id: lease.0, ttl };
                request::command(id.into(), Action::LeaseGrant(grant), floor, RequestLimits::USUAL)
            }
            "revoke" => propose(id, Action::LeaseRevoke(LeaseRevokeRequest { id: lease.0 })),
            "hold-with" => {
                let (key, lease) = (words.bytes()?, lease.0);
                let put = PutRequest { key, value: words.bytes()?, lease, ..Default::default() };
                propose(id, Action::Put(put))
            }
            "renew" => Ok(Request::KeepAlive(lease)),
            _ => Ok(Request::TimeToLive(lease)),
        };
        // A TTL request stores its lease ID in the waiter, to build the response.
        let ttl_lease = if verb == "ttl" { lease.0.to_be_bytes().to_vec() } else { Vec::new() };
        self.waiters.wait(id, 0, Bytes::from(ttl_lease)).expect("the waiters have capacity");
        Ok(Input::Request(id, request.map_err(|error: RequestError| error.to_string())?))
    }

    /// Formats the response to a keep-alive or TTL request.
    pub(crate) fn format_lease_response(
        &self,
        id: RequestId,
        ttl_lease: &[u8],
        life: Option<LeaseLife>,
    ) -> String {
        let Ok(lease) = ttl_lease.try_into().map(i64::from_be_bytes).map(LeaseId) else {
            let ttl = life.map_or(0, |life| life.granted.0);
            return format!("answer {id} ttl {ttl}");
        };
        let response = self.store.time_to_live(lease, life, true);
        let keys = keys(response.keys.iter().map(|key| &**key));
        format!("answer {id} ttl {} of {}{keys}", response.ttl, response.granted_ttl)
    }

    fn leases(&self) -> String {
        let leases = self.store.leases().map(|(id, span)| {
            let keys = keys(self.store.keys_of(id));
            let remaining = span.remaining.map_or(String::new(), |left| format!(", {left} left"));
            format!(" {}: {} since {}{remaining}{keys}", id.0, span.ttl, span.since)
        });
        let leases: Vec<String> = leases.collect();
        if leases.is_empty() {
            "leases none".to_string()
        } else {
            format!("leases{}", leases.join(";"))
        }
    }
}

fn keys<'a>(keys: impl Iterator<Item = &'a [u8]>) -> String {
    keys.map(|key| format!(", {}", key.escape_ascii())).collect()
}
