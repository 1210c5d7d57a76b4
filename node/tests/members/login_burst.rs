//! Many clients that authenticate at once from one address.

use futures_util::future::join_all;
use quorate_core::api::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};

use crate::common::raw::Connection;
use crate::common::{Server, quorate, run_to_exit};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_of_correct_logins_from_one_address_succeeds() {
    let mut server = Server::single().with("--bcrypt-cost=6");
    server.run();
    for line in ["user add root:pw", "auth enable"] {
        let mut command = quorate();
        command.args(["ctl", "--command-timeout=30s", "--endpoints", &server.client_url]);
        command.args(line.split(' '));
        assert_eq!(run_to_exit(command).0, Some(0), "{line}");
    }
    let mut connection = Connection::open(&server.client_url).await;
    let mut calls = Vec::new();
    for _ in 0..200 {
        calls.push(connection.stream("Auth/Authenticate").await);
    }
    for call in &mut calls {
        call.send(&AuthenticateRequest { name: "root".into(), password: "pw".into() });
        call.finish();
    }
    for response in join_all(calls.iter_mut().map(|call| call.next())).await {
        let response: AuthenticateResponse = response.unwrap();
        assert!(!response.token.is_empty());
    }
}
