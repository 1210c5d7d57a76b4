//! Runs three members in one process on free ports, writes to one and reads from all.
//!
//! ```text
//! cargo run -p quorate-server --example three_members
//! ```

use std::collections::BTreeMap;
use std::error::Error;
use std::net::TcpListener;

// Any etcd v3 client works. This one needs no further dependency.
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_core::api::etcdserverpb::{PutRequest, RangeRequest};
use quorate_server::{Config, Server};

const NAMES: [&str; 3] = ["a", "b", "c"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;

    // Each member needs the peer URLs of all members, so bind those ports first.
    let (mut listeners, mut cluster) = (Vec::new(), BTreeMap::new());
    for name in NAMES {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        cluster.insert(name, format!("http://{}", listener.local_addr()?));
        listeners.push((name, listener));
    }

    // Start all members before waiting for any: a member is ready only once there is a quorum.
    let mut servers = Vec::new();
    for (name, listener) in listeners {
        let config = Config::new(name, directory.path().join(name))
            .peer_listener(listener)
            .initial_cluster(&cluster);
        servers.push(Server::start(config)?);
    }
    for server in &servers {
        server.ready().await?;
    }

    let put = PutRequest { key: "greeting".into(), value: "hello".into(), ..Default::default() };
    KvClient::connect(servers[0].client_urls()[0].clone()).await?.put(put).await?;
    for (name, server) in NAMES.iter().zip(&servers) {
        let url = &server.client_urls()[0];
        let get = RangeRequest { key: "greeting".into(), ..Default::default() };
        let response = KvClient::connect(url.clone()).await?.range(get).await?.into_inner();
        println!("{name} at {url}: greeting = {}", str::from_utf8(&response.kvs[0].value)?);
    }

    for server in servers {
        server.shutdown()?;
    }
    Ok(())
}
