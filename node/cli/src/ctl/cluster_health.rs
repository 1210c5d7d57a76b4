//! `cluster-health` from etcdctl v2, which old guides and scripts still call.
//!
//! ```text
//!   member 8211f1d0f64f3269 is healthy: got healthy result from http://127.0.0.1:2379
//!   cluster is healthy | degraded | unavailable
//! ```

use std::io::Write;

use quorate_client::failure::{Exit, Failure};
use quorate_core::types::NodeId;

use super::print::Printer;
use super::settings::Settings;
use super::{endpoint, hint, member};

/// `cluster-health`
pub(crate) async fn cluster_health(
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    // A serializable member list works even without a quorum.
    let members = member::fetch_members(settings, false).await?.members;
    let mut healthy = 0;
    for member in &members {
        let id = NodeId(member.id);
        if member.client_ur_ls.is_empty() {
            printer
                .line(&format!("member {id} is unreachable: no available published client urls"))?;
            continue;
        }
        let mut is_healthy = false;
        for url in endpoint::client_urls(member, settings) {
            match endpoint::health_of(url.clone(), settings).await.error {
                None => {
                    printer
                        .line(&format!("member {id} is healthy: got healthy result from {url}"))?;
                    is_healthy = true;
                    break;
                }
                Some(error) => {
                    hint::explain(&error);
                    printer.line(&format!("member {id} is unhealthy on {url}: {error}"))?;
                }
            }
        }
        healthy += usize::from(is_healthy);
    }
    let verdict = match healthy {
        0 => "unavailable",
        all if all == members.len() => "healthy",
        _ => "degraded",
    };
    printer.line(&format!("cluster is {verdict}"))?;
    if healthy == members.len() { Ok(()) } else { Err(Failure::silent(Exit::Error)) }
}
