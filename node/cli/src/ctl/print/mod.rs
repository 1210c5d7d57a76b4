//! Prints responses in the selected output format. Each format has its own module.
//!
//! Not every format supports every response. That error occurs after the request was executed, so a
//! put with `-w table` writes the key and then fails, as in etcdctl.

mod fields;
mod json;
mod simple;
pub(crate) mod table;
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
pub(crate) struct Printer<W> {
    format: Format,
    hex: bool,
    out: W,
}

impl<W: Write> Printer<W> {
    /// Creates a printer that writes to `out`.
    pub(crate) fn new(format: Format, hex: bool, out: W) -> Self {
        Self { format, hex, out }
    }

    /// Prints the response to `put`.
    pub(crate) fn put(&mut self, response: &PutResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::put(response, self.hex),
            Format::Json => json::put(response),
            Format::Fields => fields::put(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the response to `get`.
    pub(crate) fn get(
        &mut self,
        response: &RangeResponse,
        value_only: bool,
    ) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::get(response, self.hex, value_only),
            Format::Json => json::get(response),
            Format::Fields => fields::get(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the response to `del`.
    pub(crate) fn del(&mut self, response: &DeleteRangeResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::del(response, self.hex),
            Format::Json => json::del(response),
            Format::Fields => fields::del(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the response to `txn`.
    pub(crate) fn txn(&mut self, response: &TxnResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::txn(response, self.hex),
            Format::Json => json::txn(response),
            Format::Fields => fields::txn(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a watch response. A progress notification adds the same line in every format.
    pub(crate) fn watch(&mut self, response: &WatchResponse) -> Result<(), Failure> {
        let revision = response.header.map_or(0, |header| header.revision);
        if response.events.is_empty() && !response.canceled {
            self.line(&format!("progress notify: {revision}"))?;
        }
        let text = match self.format {
            Format::Simple => simple::watch(response, self.hex),
            Format::Json => json::watch(response),
            Format::Fields => fields::watch(response, self.hex),
            Format::Protobuf => WatchResponse {
                // etcdctl leaves these two fields out.
                watch_id: 0,
                cancel_reason: String::new(),
                ..response.clone()
            }
            .encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a granted lease.
    pub(crate) fn lease_grant(&mut self, response: &LeaseGrantResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_grant(response),
            Format::Json => json::lease_grant(response),
            Format::Fields => fields::lease_grant(response, self.hex),
            Format::Protobuf => header_only(response.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Confirms that a lease was revoked.
    pub(crate) fn lease_revoke(
        &mut self,
        id: i64,
        response: &LeaseRevokeResponse,
    ) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_revoke(id),
            Format::Json => json::header_only(response.header.as_ref()),
            Format::Fields => fields::header_only(response.header.as_ref(), self.hex),
            Format::Protobuf => {
                let text = "marshal unsupported for type clientv3.LeaseRevokeResponse";
                return Err(Failure::new(Exit::Feature, text));
            }
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a lease's remaining TTL.
    pub(crate) fn lease_time_to_live(
        &mut self,
        response: &LeaseTimeToLiveResponse,
        with_keys: bool,
    ) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_time_to_live(response, with_keys),
            Format::Json => json::lease_time_to_live(response),
            Format::Fields => fields::lease_time_to_live(response, self.hex),
            Format::Protobuf => header_only(response.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the active leases.
    pub(crate) fn lease_list(&mut self, response: &LeaseLeasesResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_list(response),
            Format::Json => json::lease_list(response),
            Format::Fields => fields::lease_list(response, self.hex),
            Format::Protobuf => header_only(response.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Confirms that a lease was renewed.
    pub(crate) fn lease_keep_alive(
        &mut self,
        response: &LeaseKeepAliveResponse,
    ) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::lease_keep_alive(response),
            Format::Json => json::lease_keep_alive(response),
            Format::Fields => fields::lease_keep_alive(response, self.hex),
            Format::Protobuf => header_only(response.header.as_ref()),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Reports that a lease expired or was revoked, in the simple format only.
    pub(crate) fn lease_gone(&mut self, id: i64) -> Result<(), Failure> {
        match self.format {
            Format::Simple => {
                self.line(&format!("lease {} expired or revoked.", go::padded_hex(id)))
            }
            Format::Json | Format::Fields | Format::Protobuf | Format::Table => Ok(()),
        }
    }

    /// Confirms that a downgrade was validated, enabled or canceled.
    pub(crate) fn downgrade(
        &mut self,
        action: &str,
        response: &DowngradeResponse,
    ) -> Result<(), Failure> {
        let version = &response.version;
        match self.format {
            Format::Simple => {
                self.line(&format!("Downgrade {action} success, cluster version {version}"))
            }
            Format::Json => self.write(&json::downgraded(response)),
            Format::Protobuf => self.write(&response.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Confirms a leadership transfer.
    pub(crate) fn move_leader(
        &mut self,
        from: u64,
        to: u64,
        response: &MoveLeaderResponse,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Simple => self.line(&format!("Leadership transferred from {from:x} to {to:x}")),
            Format::Json => self.write(&json::header_only(response.header.as_ref())),
            Format::Protobuf => self.write(&response.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Prints a new member and its startup settings. If the command used the syntax of etcdctl v2,
    /// so does the output.
    pub(crate) fn member_add(
        &mut self,
        name: &str,
        is_v2_syntax: bool,
        response: &MemberAddResponse,
    ) -> Result<(), Failure> {
        let members =
            MemberListResponse { header: response.header, members: response.members.clone() };
        match self.format {
            Format::Simple => self.write(&simple::member_add(name, is_v2_syntax, response)),
            Format::Json => self.write(&json::member_add(response.member.as_ref(), &members)),
            Format::Protobuf => self.write(&response.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Confirms that a member was removed, updated or promoted.
    pub(crate) fn member_changed(
        &mut self,
        action: &str,
        id: u64,
        header: Option<&ResponseHeader>,
        response: &impl Message,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Simple => {
                let cluster = header.map_or(0, |header| header.cluster_id);
                self.line(&format!("Member {id:>16x} {action} cluster {cluster:>16x}"))
            }
            Format::Json => {
                // These responses have the same fields as `MemberListResponse`.
                let bytes = response.encode_to_vec();
                let list = MemberListResponse::decode(&bytes[..]).unwrap_or_default();
                self.write(&json::member_list(&list, false))
            }
            Format::Protobuf => self.write(&response.encode_to_vec()),
            Format::Fields | Format::Table => Err(self.unsupported()),
        }
    }

    /// Prints the member list.
    pub(crate) fn member_list(&mut self, response: &MemberListResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::member_list(response),
            Format::Json => json::member_list(response, self.hex),
            Format::Fields => fields::member_list(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => table::member_list(response),
        };
        self.write(&text)
    }

    /// Prints the status of each endpoint.
    pub(crate) fn endpoint_status(&mut self, list: &[EndpointStatus]) -> Result<(), Failure> {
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
    pub(crate) fn endpoint_health(&mut self, list: &[EndpointHealth]) -> Result<(), Failure> {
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
    pub(crate) fn endpoint_hash_kv(&mut self, list: &[EndpointHash]) -> Result<(), Failure> {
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
    pub(crate) fn auth_changed(
        &mut self,
        line: &[u8],
        header: Option<&ResponseHeader>,
    ) -> Result<(), Failure> {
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
    pub(crate) fn user_get(
        &mut self,
        name: &str,
        response: &AuthUserGetResponse,
    ) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::user_get(name, response),
            Format::Json => json::user_get(response),
            Format::Protobuf => response.encode_to_vec(),
            Format::Fields | Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the names of all users.
    pub(crate) fn user_list(&mut self, response: &AuthUserListResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::names(&response.users),
            Format::Json => json::user_list(response),
            Format::Protobuf => response.encode_to_vec(),
            Format::Fields | Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints a role's permissions.
    pub(crate) fn role_get(
        &mut self,
        name: &str,
        response: &AuthRoleGetResponse,
    ) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::role_get(name, response),
            Format::Json => json::role_get(response),
            Format::Fields => fields::role_get(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the names of all roles.
    pub(crate) fn role_list(&mut self, response: &AuthRoleListResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::names(&response.roles),
            Format::Json => json::role_list(response),
            Format::Fields => fields::role_list(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints whether authentication is enabled.
    pub(crate) fn auth_status(&mut self, response: &AuthStatusResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::auth_status(response),
            Format::Json => json::auth_status(response),
            Format::Protobuf => response.encode_to_vec(),
            Format::Fields | Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints active or disarmed alarms.
    pub(crate) fn alarms(&mut self, response: &AlarmResponse) -> Result<(), Failure> {
        let text = match self.format {
            Format::Simple => simple::alarms(response),
            Format::Json => json::alarms(response),
            Format::Fields => fields::alarms(response, self.hex),
            Format::Protobuf => response.encode_to_vec(),
            Format::Table => return Err(self.unsupported()),
        };
        self.write(&text)
    }

    /// Prints the space that the keys with `prefix` use.
    pub(crate) fn usage(&mut self, prefix: &[u8], response: &UsageResponse) -> Result<(), Failure> {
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
    pub(crate) fn line(&mut self, line: &str) -> Result<(), Failure> {
        self.write(format!("{line}\n").as_bytes())
    }

    fn write(&mut self, text: &[u8]) -> Result<(), Failure> {
        let written = self.out.write_all(text).and_then(|()| self.out.flush());
        written.map_err(|error| {
            // Exit silently, since tools such as `head` close the pipe early.
            if error.kind() == ErrorKind::BrokenPipe {
                return Failure::silent(Exit::Output);
            }
            Failure::new(Exit::Output, format!("cannot write the response: {error}"))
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
    fn prints_auth_status() {
        let header = ResponseHeader { cluster_id: 1, ..ResponseHeader::default() };
        let on = AuthStatusResponse { header: Some(header), enabled: true, auth_revision: 7 };
        let off = AuthStatusResponse { enabled: false, auth_revision: 1, ..on };
        let shown = |format, response| {
            let mut printer = Printer::new(format, false, Vec::new());
            printer.auth_status(response).map(|()| String::from_utf8(printer.out).unwrap())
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
