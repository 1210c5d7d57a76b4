//! Extends systemd's start timeout while the member makes progress.

use std::sync::Arc;
use std::time::Duration;

use quorate_common::systemd::notify;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::backend::space::PAUSED;
use crate::member::Member;

/// Allows another 90 s from now, which is systemd's default start timeout.
const EXTEND: &str = "EXTEND_TIMEOUT_USEC=90000000";

const EXTEND_INTERVAL: Duration = Duration::from_secs(2);

/// Extends systemd's start timeout. Otherwise systemd would kill and restart a member whose repair
/// takes longer, and the repair would never finish.
pub(crate) struct StartTimeout {
    loading: JoinHandle<()>,
}

impl StartTimeout {
    /// Extends the timeout while the member reads or repairs its files, or looks for a peer to get
    /// its data from.
    pub(crate) fn extend_while_loading(runtime: &Runtime) -> Self {
        let loading = runtime.spawn(async {
            loop {
                sleep(EXTEND_INTERVAL).await;
                notify(EXTEND);
            }
        });
        Self { loading }
    }

    /// Once the member runs, extends the timeout only while it waits for a keyspace or for disk
    /// space, receives a snapshot, or persists or applies entries. A member that merely has no
    /// quorum times out, so that `systemctl start` reports it.
    pub(crate) async fn extend_while_catching_up(self, member: Arc<Member>) {
        self.loading.abort();
        let position = || {
            let view = member.status.view();
            (view.durable, view.applied)
        };
        let (mut previous, mut was_paused) = (position(), false);
        loop {
            sleep(EXTEND_INTERVAL).await;
            let is_ready = member.waiters.is_ready();
            let is_paused = !is_ready && member.space.is_paused();
            if std::mem::replace(&mut was_paused, is_paused) != is_paused {
                notify(&format!("STATUS={}", if is_paused { PAUSED } else { "" }));
            }
            if is_ready {
                return;
            }
            let (current, snapshot) = (position(), &member.snapshot_progress);
            if is_paused
                || current != previous
                || snapshot.lacks_store()
                || snapshot.describe().is_some()
            {
                notify(EXTEND);
            }
            previous = current;
        }
    }
}
