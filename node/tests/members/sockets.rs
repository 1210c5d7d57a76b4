//! Unix sockets on both ports, and the source address of peer connections.

use crate::common::cluster::start_all;
use crate::common::tls::{QUORATE, TestCa};
use crate::common::{Server, wait};

/// Returns three members whose URLs are all Unix sockets in the CA's directory.
fn on_sockets(scheme: &str, ca: &TestCa, flags: &[String]) -> Vec<Server> {
    let url = |port: usize| format!("{scheme}://{}", ca.path(&format!("localhost:{port}")));
    let cluster = format!("--initial-cluster=m0={},m1={},m2={}", url(0), url(1), url(2));
    let configure = |(n, server): (usize, Server)| {
        let own = [
            format!("--listen-peer-urls={}", url(n)),
            format!("--initial-advertise-peer-urls={}", url(n)),
            format!("--listen-client-urls={}", url(10 + n)),
            format!("--advertise-client-urls={}", url(10 + n)),
            cluster.clone(),
        ];
        own.iter().chain(flags).fold(server, |server, flag| server.with_instead(flag))
    };
    Server::cluster(3).into_iter().enumerate().map(configure).collect()
}

#[test]
fn a_cluster_runs_on_unix_sockets_with_and_without_tls() {
    for scheme in ["unix", "unixs"] {
        let ca = TestCa::new("authority");
        ca.issue("member", &["localhost"]);
        let flags = if scheme == "unixs" { ca.mtls_flags("member").to_vec() } else { Vec::new() };
        let mut servers = on_sockets(scheme, &ca, &flags);
        start_all(&mut servers);
        // The sockets of a killed member remain.
        servers[2].kill();
        servers[2].run();
        let socket = ca.path("localhost:12");
        let ctl = |url: &str, line: &str| {
            let line = format!("{line} --insecure-transport={}", scheme == "unix");
            let (code, text) = ca.ctl(&QUORATE, url, Some("member"), &line);
            (code == Some(0)).then_some(text)
        };
        wait("a write", || ctl(&format!("{scheme}://{socket}"), "put k v"));
        let url = format!("{scheme}:{socket}");
        assert_eq!(wait("a read", || ctl(&url, "get k")), "k\nv\n");
        // With a CA, `unix://` means TLS too.
        let (code, text) = ca.ctl(&QUORATE, &format!("unix://{socket}"), Some("member"), "get k");
        assert_eq!(code == Some(0), scheme == "unixs", "{text}");
        wait("all members", || ctl(&url, "endpoint health --cluster"));
        let add = format!("member add m3 --learner --peer-urls={scheme}://{socket}3");
        wait("an added member", || {
            ctl(&url, &add);
            ctl(&url, "member list").filter(|list| list.contains("localhost:123"))
        });
    }
}

/// Linux connects to every loopback address from 127.0.0.1, for which these certificates are invalid.
#[test]
#[cfg(target_os = "linux")]
fn members_can_dial_from_their_advertised_address() {
    let ca = TestCa::new("authority");
    let hosts = ["127.0.0.2", "127.0.0.3"];
    let cluster = |gate: &str| -> Vec<Server> {
        let servers = crate::common::tls::members(2, &[gate]);
        let urls = [0, 1].map(|n| {
            servers[n].peer_url.replace("http://127.0.0.1", &format!("https://{}", hosts[n]))
        });
        let configure = |(n, server): (usize, Server)| {
            let own = [
                format!("--listen-peer-urls={}", urls[n]),
                format!("--initial-advertise-peer-urls={}", urls[n]),
                format!("--initial-cluster=m0={},m1={}", urls[0], urls[1]),
            ];
            let flags = own.into_iter().chain(ca.mtls_flags(&format!("m{n}")));
            flags.fold(server, |server, flag| server.with_instead(&flag))
        };
        servers.into_iter().enumerate().map(configure).collect()
    };
    ca.issue("m0", &hosts[..1]);
    ca.issue("m1", &hosts[1..]);
    start_all(&mut cluster("--feature-gates=SetMemberLocalAddr=true"));
    let mut servers = cluster("--feature-gates=SetMemberLocalAddr=false");
    servers.iter_mut().for_each(Server::start);
    let rejection = "x509: certificate is valid for 127.0.0.3, not 127.0.0.1";
    wait(rejection, || servers[0].log().contains(rejection).then_some(()));
}
