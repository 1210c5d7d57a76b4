//! Given a CA, `ctl` uses only the plaintext endpoints that the user names or allows.

use crate::common::etcd::free_address;
use crate::common::tls::{LOCAL, QUORATE, TestCa, secure};
use crate::common::{Server, wait};

#[test]
fn advertised_plaintext_endpoints_need_a_flag_if_a_ca_is_given() {
    let ca = TestCa::new("ca");
    ca.issue("member", &LOCAL);
    let server = Server::single();
    let (plain, tls) = (server.client_url.clone(), secure(&format!("http://{}", free_address())));
    let mut server = server
        .with_instead(&format!("--listen-client-urls={plain},{tls}"))
        .with_instead(&format!("--advertise-client-urls={plain},{tls}"))
        .with(&format!("--cert-file={}", ca.path("member.crt")))
        .with(&format!("--key-file={}", ca.path("member.key")));
    server.run();
    let ctl = |url: &str, line: &str| ca.ctl(&QUORATE, url, None, line);
    let succeeding = |url: &str, line: &str| {
        wait(line, || Some(ctl(url, line)).filter(|(code, _)| *code == Some(0))).1
    };
    succeeding(&plain, "get k");
    for line in ["endpoint status --cluster", "defrag --cluster", "cluster-health"] {
        let text = succeeding(&tls, line);
        assert!(text.contains(&tls) && !text.contains(&plain), "{line}: {text}");
    }
    assert!(succeeding(&tls, "endpoint status --cluster --insecure-transport").contains(&plain));

    server.kill();
    let mut server = server.with_instead(&format!("--advertise-client-urls={plain}"));
    server.run();
    wait("the rejection of the only advertised URL", || {
        let (code, text) = ctl(&tls, "endpoint status --cluster");
        (code == Some(1) && text.contains("is a plaintext endpoint")).then_some(())
    });
}
