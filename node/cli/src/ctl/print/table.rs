//! The `table` output format: ASCII borders, centered titles, and right-aligned cells that wrap.

use quorate_common::go;
use quorate_core::api::etcdserverpb::MemberListResponse;

use super::simple;
use crate::ctl::endpoint::{EndpointHash, EndpointHealth, EndpointStatus};
use crate::output::render_table;

pub(crate) fn member_list(response: &MemberListResponse) -> Vec<u8> {
    let titles = ["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"];
    render_table(titles, response.members.iter().map(simple::member_cells))
}

pub(crate) fn endpoint_status(list: &[EndpointStatus]) -> Vec<u8> {
    let titles = [
        "ENDPOINT",
        "ID",
        "VERSION",
        "STORAGE VERSION",
        "DB SIZE",
        "IN USE",
        "PERCENTAGE NOT IN USE",
        "QUOTA",
        "IS LEADER",
        "IS LEARNER",
        "RAFT TERM",
        "RAFT INDEX",
        "RAFT APPLIED INDEX",
        "ERRORS",
        "DOWNGRADE TARGET VERSION",
        "DOWNGRADE ENABLED",
    ];
    render_table(titles, list.iter().map(simple::status_cells))
}

pub(crate) fn endpoint_health(list: &[EndpointHealth]) -> Vec<u8> {
    let rows = list.iter().map(|EndpointHealth { endpoint, took, error }| {
        let healthy = error.is_none().to_string();
        [endpoint.clone(), healthy, go::duration(*took), error.clone().unwrap_or_default()]
    });
    render_table(["ENDPOINT", "HEALTH", "TOOK", "ERROR"], rows)
}

pub(crate) fn endpoint_hash_kv(list: &[EndpointHash]) -> Vec<u8> {
    render_table(["ENDPOINT", "HASH", "HASH REVISION"], list.iter().map(simple::hash_cells))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn titles_are_centred_cells_to_the_right_and_long_texts_folded() {
        let long = "memberID:1 alarm:NOSPACE etcdserver: no leader".to_owned();
        let rows = [["a".to_owned(), long], ["longer".to_owned(), String::new()]];
        let expected = "\
+--------+--------------------------+
| NUMBER |          ERRORS          |
+--------+--------------------------+
|      a | memberID:1 alarm:NOSPACE |
|        |    etcdserver: no leader |
| longer |                          |
+--------+--------------------------+
";
        let table = render_table(["NUMBER", "ERRORS"], rows.into_iter());
        assert_eq!(String::from_utf8(table).unwrap(), expected);
    }
}
