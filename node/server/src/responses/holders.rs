//! Names the clients that hold the response memory, for a warning.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

/// The hosts that a warning names.
const MAX_NAMED: usize = 5;

#[derive(Default)]
struct Holder {
    bytes: usize,
    responses: usize,
    /// The address, while all its responses belong to one connection.
    connection: Option<SocketAddr>,
}

/// Describes the hosts with the most bytes, given the client and the bytes of each response.
pub(crate) fn describe(responses: impl Iterator<Item = (Option<SocketAddr>, usize)>) -> String {
    let mut hosts: HashMap<Option<IpAddr>, Holder> = HashMap::new();
    for (address, bytes) in responses.filter(|(_, bytes)| *bytes > 0) {
        let holder = hosts.entry(address.map(|address| address.ip())).or_default();
        let is_same = holder.responses == 0 || holder.connection == address;
        holder.connection = if is_same { address } else { None };
        holder.bytes += bytes;
        holder.responses += 1;
    }
    let mut hosts: Vec<_> = hosts.into_iter().collect();
    hosts.sort_unstable_by_key(|(host, holder)| (std::cmp::Reverse(holder.bytes), *host));
    let describe = |(host, holder): &(Option<IpAddr>, Holder)| {
        let client = match (holder.connection, host) {
            (Some(address), _) => address.to_string(),
            (None, Some(host)) => host.to_string(),
            (None, None) => "a Unix socket".to_owned(),
        };
        format!("{client} ({} bytes in {} responses)", holder.bytes, holder.responses)
    };
    let mut names: Vec<String> = hosts.iter().take(MAX_NAMED).map(describe).collect();
    if hosts.len() > MAX_NAMED {
        names.push(format!("{} more hosts", hosts.len() - MAX_NAMED));
    }
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_holder_comes_first_and_a_single_connection_has_its_port() {
        let responses =
            [("10.0.0.1:7", 5), ("10.0.0.2:7", 4), ("10.0.0.2:8", 4), ("10.0.0.3:7", 0)];
        assert_eq!(
            describe(responses.into_iter().map(|(address, bytes)| (address.parse().ok(), bytes))),
            "10.0.0.2 (8 bytes in 2 responses), 10.0.0.1:7 (5 bytes in 1 responses)"
        );
    }
}
