//! Idle connections that stay open during a workload.
//!
//! Each makes one call first, so that the server has accepted it and allocated its per-client
//! state.

use super::access::Access;
use super::request::{Keys, Kind, Requests};
use super::wire::Connection;

/// Opens `count` connections, round-robin across the endpoints. Dropping them closes them.
pub(crate) async fn open(
    endpoints: &[String],
    access: &Access,
    count: u32,
) -> Result<Vec<Connection>, String> {
    let kind = Kind::Range { serializable: true };
    let read = Requests::new(kind, Keys { size: 1, space: 1, sequential: true }, 0).frame(0);
    let mut open = Vec::with_capacity(count as usize);
    for authority in endpoints.iter().cycle().take(count as usize) {
        let mut connection = Connection::open(authority, kind.path(), access).await?;
        let response = connection.call(read.clone()).await;
        response.map_err(|error| format!("idle connection {}: {error}", open.len() + 1))?;
        open.push(connection);
    }
    Ok(open)
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, TcpListener};

    use super::*;
    use crate::bench::echo;

    fn free_address() -> SocketAddr {
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
    }

    #[tokio::test]
    async fn idle_connections_stay_usable() {
        let address = free_address();
        let server = tokio::spawn(echo::serve(address, 7));
        let endpoints = [address.to_string()];
        let idle = loop {
            match open(&endpoints, &Access::default(), 3).await {
                Ok(idle) => break idle,
                Err(error) => assert!(!server.is_finished(), "{error}"),
            }
            tokio::task::yield_now().await;
        };
        assert_eq!(idle.len(), 3);
        let kind = Kind::Range { serializable: true };
        let read = Requests::new(kind, Keys { size: 1, space: 1, sequential: true }, 0).frame(0);
        for mut connection in idle {
            assert!(connection.call(read.clone()).await.is_ok());
        }
        server.abort();
    }
}
