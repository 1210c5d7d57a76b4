//! The `etcd-client` crate over mTLS as a restricted user, and its recovery when a restart
//! invalidates its token.

use std::fs;

use etcd_client::{
    Certificate, Client, Compare, CompareOp, ConnectOptions, Error, GetOptions, Identity,
    PutOptions, TlsOptions, Txn, TxnOp, WatchOptions,
};

use crate::common::secured::Secured;
use crate::etcd_client_crate::error_message;

/// Returns connection options with this client certificate.
fn options(secured: &Secured, certificate: Option<&str>) -> ConnectOptions {
    let read =
        |name: &str, kind: &str| fs::read(secured.ca.path(&format!("{name}.{kind}"))).unwrap();
    let mut tls = TlsOptions::new().ca_certificate(Certificate::from_pem(read("ca", "crt")));
    if let Some(name) = certificate {
        tls = tls.identity(Identity::from_pem(read(name, "crt"), read(name, "key")));
    }
    ConnectOptions::new().with_tls(tls)
}

#[tokio::test(flavor = "multi_thread")]
async fn permissions_are_enforced_for_the_client_crate() {
    for secured in Secured::each("permissions_are_enforced_for_the_client_crate") {
        check_permissions(&secured).await;
    }
}

async fn check_permissions(secured: &Secured) {
    let urls = [0, 1, 2].map(|member| secured.url(member));
    let by_password = options(secured, Some("program")).with_user("ann", "ann's");
    for options in [by_password, options(secured, Some("ann"))] {
        let mut client = Client::connect(&urls, Some(options)).await.unwrap();
        run_permitted_calls(&mut client).await.unwrap();
        for result in [
            client.put("b", "1", None).await.map(drop),
            client.get("z", None).await.map(drop),
            client.get("a", Some(GetOptions::new().with_prefix())).await.map(drop),
            client.user_list().await.map(drop),
            client.auth_disable().await.map(drop),
        ] {
            assert_eq!(error_message(result), "etcdserver: permission denied");
        }
    }
    let wrong = options(secured, Some("program")).with_user("ann", "wrong");
    let result = Client::connect(&urls, Some(wrong)).await.map(drop);
    assert_eq!(
        error_message(result),
        "etcdserver: authentication failed, invalid user ID or password"
    );
    let unknown = options(secured, None).with_user("ann", "ann's");
    assert!(Client::connect(&urls, Some(unknown)).await.is_err());
}

async fn run_permitted_calls(client: &mut Client) -> Result<(), Error> {
    client.put("a/1", "one", None).await?;
    let is_one = [Compare::value("a/1", CompareOp::Equal, "one")];
    let txn = Txn::new().when(is_one).and_then([TxnOp::put("a/2", "two", None)]);
    assert!(client.txn(txn).await?.succeeded());
    let got = client.get("a/", Some(GetOptions::new().with_prefix())).await?;
    assert_eq!(got.count(), 2);
    let mut watch = client.watch("a/", Some(WatchOptions::new().with_prefix())).await?;
    assert!(watch.message().await?.unwrap().created());
    let lease = client.lease_grant(60, None).await?.id();
    client.put("a/leased", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut kept) = client.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    assert_eq!(kept.message().await?.unwrap().ttl(), 60);
    client.lease_revoke(lease).await?;
    for _ in ["put", "delete"] {
        assert_eq!(watch.message().await?.unwrap().events().len(), 1);
    }
    Ok(())
}

/// The crate authenticates when it connects, and again only with `with_auto_token_refresh`.
/// Otherwise calls fail until the application calls `refresh_token`.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_outlives_the_restart_of_its_member() {
    for secured in Secured::each("a_client_outlives_the_restart_of_its_member") {
        outlive_a_restart(secured).await;
    }
}

async fn outlive_a_restart(mut secured: Secured) {
    let url = [secured.url(0)];
    let options = options(&secured, Some("program")).with_user("ann", "ann's");
    let mut plain = Client::connect(&url, Some(options.clone())).await.unwrap();
    let mut refreshing =
        Client::connect(&url, Some(options.with_auto_token_refresh(true))).await.unwrap();
    for client in [&mut plain, &mut refreshing] {
        client.put("a/1", "1", None).await.unwrap();
    }
    // Stop gracefully: after a crash, replaying the WAL could restore the tokens.
    secured.members[0].stop("TERM");
    secured.members[0].run();
    refreshing.put("a/1", "2", None).await.unwrap();
    assert_eq!(error_message(plain.put("a/1", "2", None).await), "etcdserver: invalid auth token");
    plain.refresh_token().await.unwrap();
    plain.put("a/1", "2", None).await.unwrap();
}
