//! Defragments and backs up random members during fault injection.
//!
//! These calls may fail or time out. Only their effect on the client history is checked.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::address::Address;
use crate::client::connect;
use crate::random::Random;
use crate::wire::api;
use crate::wire::api::maintenance_client::MaintenanceClient;

/// The delay between two actions.
const PAUSE: Duration = Duration::from_millis(700);
const ACTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The maintenance task, which is aborted on drop.
#[derive(Debug)]
pub(crate) struct Operator(JoinHandle<()>);

impl Operator {
    /// Spawns the task.
    pub(crate) fn start(members: Arc<[Address]>, mut random: Random) -> Self {
        Self(tokio::spawn(async move {
            loop {
                sleep(PAUSE).await;
                let address = &members[random.below(members.len())];
                let Some(channel) = connect(address).await else { continue };
                let client = MaintenanceClient::new(channel);
                let backs_up = random.below(2) == 0;
                let act = async {
                    if backs_up { back_up(client).await } else { defragment(client).await }
                };
                // Failures are expected.
                let _ = timeout(ACTION_TIMEOUT, act).await;
            }
        }))
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn defragment(mut client: MaintenanceClient<Channel>) -> Result<(), tonic::Status> {
    client.defragment(api::DefragmentRequest {}).await.map(drop)
}

async fn back_up(mut client: MaintenanceClient<Channel>) -> Result<(), tonic::Status> {
    let mut parts = client.snapshot(api::SnapshotRequest {}).await?.into_inner();
    while parts.message().await?.is_some() {}
    Ok(())
}
