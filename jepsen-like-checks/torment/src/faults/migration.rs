//! A rolling migration from etcd, with kills at random moments of it.

use rustix::process::Signal;
use tokio::time::sleep;

use super::{RoundError, check_running, start_failed};
use crate::cluster::Cluster;
use crate::random::Random;

/// Restarts one member after another as `command`, which must migrate its directory in place.
///
/// # Errors
/// A member exited or cannot be started.
pub(crate) async fn migrate(
    cluster: &mut Cluster,
    command: &[String],
    random: &mut Random,
    report: impl Fn(String),
) -> Result<(), RoundError> {
    let count = cluster.members.len();
    let first = random.below(count);
    for replaced in 0..count {
        sleep(random.millis(500, 2500)).await;
        check_running(cluster)?;
        let member = &mut cluster.members[(first + replaced) % count];
        report(format!("migrate {}", member.name()));
        member.stop(*random.pick(&[Signal::KILL, Signal::TERM])).await?;
        member.replace_command([command, &["--migrate-from-etcd".to_owned()]].concat());
        member.start().map_err(start_failed)?;
        for _ in 0..random.below(6) {
            sleep(random.millis(0, 150)).await;
            check_running(cluster)?;
            let member = &mut cluster.members[(first + random.below(replaced + 1)) % count];
            report(format!("kill {}", member.name()));
            member.stop(Signal::KILL).await?;
            member.start().map_err(start_failed)?;
        }
    }
    Ok(())
}
