//! Prints responses in the selected output format. Each format has its own module.
//!
//! Not every format supports every response. That error occurs after the request was executed, so a
//! put with `-w table` writes the key and then fails, as in etcdctl.

mod fields;
mod json;
mod simple;
pub mod table;
mod usage;

use std::io::{ErrorKind, Write};

use prost::Message;
use quorate_client::failure::{Exit, Failure};
use quorate_common::go;
use quorate_common::grpc::stubs::quoratepb::UsageResponse;
use quorate_core::api::etcdserverpb::{
    AlarmResponse, AuthRoleAddResponse, AuthRoleGetResponse, AuthRoleListResponse,
    AuthStatusResponse, AuthUserGetResponse, AuthUserListResponse, DeleteRangeResponse,
    DowngradeResponse, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRevokeResponse, LeaseTimeToLiveResponse, MemberAddResponse, MemberListResponse,
    MoveLeaderResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse, WatchResponse,
};

use super::endpoint::{EndpointHash, EndpointHealth, EndpointStatus};
use crate::output::Format;

/// Writes responses in one format.
pub struct Printer<W> {
    format: Format,
    hex: bool,
    out: W,
}

impl<W: Write> Printer<W> {
    /// Creates a printer that writes to `out`.
    pub fn new(format: Format, hex: bool, out: W) -> Self {
        Self { format, hex, out }
    }

    /// Prints the response to `put`.
    pub fn put(&mut self, answer: &PutResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::put(answer, self.hex),
            Format::Json => json::put(answer),
            Format::Fields => fields::put(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the response to `get`.
    pub fn get(&mut self, answer: &RangeResponse, value_only: bool) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::get(answer, self.hex, value_only),
            Format::Json => json::get(answer),
            Format::Fields => fields::get(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the response to `del`.
    pub fn del(&mut self, answer: &DeleteRangeResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::del(answer, self.hex),
            Format::Json => json::del(answer),
            Format::Fields => fields::del(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the response to `txn`.
    pub fn txn(&mut self, answer: &TxnResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::txn(answer, self.hex),
            Format::Json => json::txn(answer),
            Format::Fields => fields::txn(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a watch response. A progress notification adds the same line in every format.
    pub fn watch(&mut self, answer: &WatchResponse) -> Result<(), Failure> {
        let revision = answer.header.map_or(0, |header| header.revision);
        if answer.events.is_empty() && !answer.canceled {
            self.line(&format!("progress notify: {revision}"))?;
        }
        let text = match self.format {
            Format::Simple => simple::watch(answer, self.hex),
            Format::Json => json::watch(answer),
            Format::Fields => fields::watch(answer, self.hex),
            Format::Protobuf => WatchResponse {
                // etcdctl leaves these two fields out.
                watch_id: 0,
                cancel_reason: String::new(),
                ..answer.clone()
            }
            .encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a granted lease.
    pub fn lease_grant(&mut self, answer: &LeaseGrantResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_grant(answer),
            Format::Json => json::lease_grant(answer),
            Format::Fields => fields::lease_grant(answer, self.hex),
            Format::Protobuf => header_only(answer.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Confirms that a lease was revoked.
    pub fn lease_revoke(&mut self, id: i64, answer: &LeaseRevokeResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_revoke(id),
            Format::Json => json::header_only(answer.header.as_ref()),
            Format::Fields => fields::header_only(answer.header.as_ref(), self.hex),
            Format::Protobuf => {
                let text = "marshal unsupported for type clientv3.LeaseRevokeResponse";
                return Err(Failure::new(Exit::Feature, text));
            }
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a lease's remaining TTL.
    pub fn lease_time_to_live(
        &mut self,
        answer: &LeaseTimeToLiveResponse,
        with_keys: bool,
    ) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_time_to_live(answer, with_keys),
            Format::Json => json::lease_time_to_live(answer),
            Format::Fields => fields::lease_time_to_live(answer, self.hex),
            Format::Protobuf => header_only(answer.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the active leases.
    pub fn lease_list(&mut self, answer: &LeaseLeasesResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_list(answer),
            Format::Json => json::lease_list(answer),
            Format::Fields => fields::lease_list(answer, self.hex),
            Format::Protobuf => header_only(answer.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Confirms that a lease was renewed.
    pub fn lease_keep_alive(&mut self, answer: &LeaseKeepAliveResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_keep_alive(answer),
            Format::Json => json::lease_keep_alive(answer),
            Format::Fields => fields::lease_keep_alive(answer, self.hex),
            Format::Protobuf => header_only(answer.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Reports that a lease expired or was revoked, in the simple format only.
    pub fn lease_gone(&mut self, id: i64) -> Result<(), Failure> {
        match self.format {
            Format::Simple => {
                self.line(&format!("lease {} expired or revoked.", go::padded_hex(id)))
            }
            Format::Json | Format::Fields | Format::Protobuf | Format::Table => Ok(()),
        }
    }

    /// Confirms that a downgrade was validated, enabled or canceled.
    pub fn downgrade(&mut self, what: &str, answer: &DowngradeResponse) -> Result<(), Failure> {
        let version = &answer.version;
        match self.format {
            Format::Simple => {
                self.line(&format!("Downgrade {what} success, cluster version {version}"))
            }
            Format::Json => self.write(&json::downgraded(answer)),
            Format::Protobuf => self.write(&answer.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Confirms a leadership transfer.
    pub fn move_leader(
        &mut self,
        from: u64,
        to: u64,
        answer: &MoveLeaderResponse,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Simple => self.line(&format!("Leadership transferred from {from:x} to {to:x}")),
            Format::Json => self.write(&json::header_only(answer.header.as_ref())),
            Format::Protobuf => self.write(&answer.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Prints a new member and its startup settings. If the command used the syntax of etcdctl v2,
    /// so does the output.
    pub fn member_add(
        &mut self,
        name: &str,
        as_before: bool,
        answer: &MemberAddResponse,
    ) -> Result<(), Failure> {
        let members = MemberListResponse { header: answer.header, members: answer.members.clone() };
        match self.format {
            Format::Simple => self.write(&simple::member_add(name, as_before, answer)),
            Format::Json => self.write(&json::member_add(answer.member.as_ref(), &members)),
            Format::Protobuf => self.write(&answer.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Confirms that a member was removed, updated or promoted.
    pub fn member_changed(
        &mut self,
        done: &str,
        id: u64,
        header: Option<&ResponseHeader>,
        answer: &impl Message,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Simple => {
                let cluster = header.map_or(0, |header| header.cluster_id);
                self.line(&format!("Member {id:>16x} {done} cluster {cluster:>16x}"))
            }
            Format::Json => {
                // These responses have the same fields as `MemberListResponse`.
                let bytes = answer.encode_to_vec();
                let list = MemberListResponse::decode(&bytes[..]).unwrap_or_default();
                self.write(&json::member_list(&list, false))
            }
            Format::Protobuf => self.write(&answer.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Prints the member list.
    pub fn member_list(&mut self, answer: &MemberListResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::member_list(answer),
            Format::Json => json::member_list(answer, self.hex),
            Format::Fields => fields::member_list(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => table::member_list(answer),
        };
        self.write(&text)
    }

    /// Prints the status of each endpoint.
    pub fn endpoint_status(&mut self, list: &[EndpointStatus]) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::endpoint_status(list),
            Format::Json => json::endpoint_status(list),
            Format::Fields => fields::endpoint_status(list, self.hex),
            Format::Table => table::endpoint_status(list),
            Format::Protobuf => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the health of each endpoint. The simple format omits unhealthy ones.
    pub fn endpoint_health(&mut self, list: &[EndpointHealth]) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::endpoint_health(list),
            Format::Json => json::endpoint_health(list),
            Format::Fields => fields::endpoint_health(list),
            Format::Table => table::endpoint_health(list),
            Format::Protobuf => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the key-value hash of each endpoint.
    pub fn endpoint_hash_kv(&mut self, list: &[EndpointHash]) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::endpoint_hash_kv(list),
            Format::Json => json::endpoint_hash_kv(list),
            Format::Fields => fields::endpoint_hash_kv(list, self.hex),
            Format::Table => table::endpoint_hash_kv(list),
            Format::Protobuf => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Confirms a change to users or roles. The simple format prints `line`, and the others the
    /// header.
    pub fn changed(&mut self, line: &[u8], header: Option<&ResponseHeader>) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => [line, b"\n"].concat(),
            Format::Json => json::header_only(header),
            Format::Fields => fields::header_only(header, self.hex),
            // All these responses consist of the same header field.
            Format::Protobuf => AuthRoleAddResponse { header: header.copied() }.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a user's roles.
    pub fn user_get(&mut self, name: &str, answer: &AuthUserGetResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::user_get(name, answer),
            Format::Json => json::user_get(answer),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Fields | Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the names of all users.
    pub fn user_list(&mut self, answer: &AuthUserListResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::names(&answer.users),
            Format::Json => json::user_list(answer),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Fields | Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a role's permissions.
    pub fn role_get(&mut self, name: &str, answer: &AuthRoleGetResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::role_get(name, answer),
            Format::Json => json::role_get(answer),
            Format::Fields => fields::role_get(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the names of all roles.
    pub fn role_list(&mut self, answer: &AuthRoleListResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::names(&answer.roles),
            Format::Json => json::role_list(answer),
            Format::Fields => fields::role_list(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints whether authentication is enabled.
    pub fn auth_status(&mut self, answer: &AuthStatusResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::auth_status(answer),
            Format::Json => json::auth_status(answer),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Fields | Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints active or disarmed alarms.
    pub fn alarms(&mut self, answer: &AlarmResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::alarms(answer),
            Format::Json => json::alarms(answer),
            Format::Fields => fields::alarms(answer, self.hex),
            Format::Protobuf => answer.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the space that the keys with `prefix` use.
    pub fn usage(&mut self, prefix: &[u8], response: &UsageResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => usage::simple(prefix, response, self.hex),
            Format::Table => usage::table(prefix, response, self.hex),
            Format::Json => usage::json(response),
            Format::Protobuf => response.encode_to_vec(),
            Format::Fields => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a line that is the same in every format.
    pub fn line(&mut self, line: &str) -> Result<(), Failure> {
        self.write(format!("{line}\n").as_bytes())
    }

    fn write(&mut self, text: &[u8]) -> Result<(), Failure> {
        let written = self.out.write_all(text).and_then(|()| self.out.flush());
        written.map_err(|why| {
            // Exit silently, since tools such as `head` close the pipe early.
            if why.kind() == ErrorKind::BrokenPipe {
                return Failure::silent(Exit::Output);
            }
            Failure::new(Exit::Output, format!("cannot write the response: {why}"))
        })
    }

    fn unsupported(&self) -> Failure {
        let format = self.format.name();
        Failure::new(Exit::Feature, format!("{format} not supported as output format"))
    }
}

/// Encodes only the header, as etcdctl does for lease responses in the protobuf format.
fn header_only(header: Option<&ResponseHeader>) -> Vec<u8> {
    header.map_or(Vec::new(), Message::encode_to_vec)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other outputs are compared with the installed etcdctl, which lacks this command.
    #[test]
    fn the_status_of_authentication() {
        let header = ResponseHeader { cluster_id: 1, ..ResponseHeader::default() };
        let on = AuthStatusResponse { header: Some(header), enabled: true, auth_revision: 7 };
        let off = AuthStatusResponse { enabled: false, auth_revision: 1, ..on };
        let shown = |format, answer| {
            let mut printer = Printer::new(format, false, Vec::new());
            printer.auth_status(answer).map(|()| String::from_utf8(printer.out).unwrap())
        };
        let lines = "Authentication Status: true\nAuthRevision: 7\n";
        assert_eq!(shown(Format::Simple, &on).unwrap(), lines);
        let line = "{\"header\":{\"cluster_id\":1},\"enabled\":true,\"authRevision\":7}\n";
        assert_eq!(shown(Format::Json, &on).unwrap(), line);
        let line = "{\"header\":{\"cluster_id\":1},\"authRevision\":1}\n";
        assert_eq!(shown(Format::Json, &off).unwrap(), line);
        let failure = shown(Format::Fields, &on).unwrap_err();
        assert_eq!(failure, Failure::new(Exit::Feature, "fields not supported as output format"));
    }
}
