//! `downgrade validate`, `enable` and `cancel`: downgrades a cluster to the previous minor version.

use std::io::Write;

use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_core::api::etcdserverpb::DowngradeRequest;
use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;

use super::print::Printer;
use super::settings::Settings;

/// `downgrade validate|enable <TARGET_VERSION>`, `downgrade cancel`
pub(crate) async fn downgrade(
    action: DowngradeAction,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let version = match action {
        // Arguments are ignored, as in etcdctl.
        DowngradeAction::Cancel => String::new(),
        DowngradeAction::Validate | DowngradeAction::Enable => target(args)?,
    };
    let request = DowngradeRequest { action: action.into(), version };
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| {
            let request = request.clone();
            async move { MaintenanceClient::new(channel).downgrade(request).await }
        })
        .await?;
    let name = match action {
        DowngradeAction::Validate => "validate",
        DowngradeAction::Enable => "enable",
        DowngradeAction::Cancel => "cancel",
    };
    printer.downgrade(name, &response)
}

fn target(args: &[Vec<u8>]) -> Result<String, Failure> {
    let invalid = |text| Err(Failure::new(Exit::Arguments, text));
    match args {
        [] => invalid("TARGET_VERSION not provided"),
        [target] if target.is_empty() => invalid("target version not provided"),
        [target] => Ok(String::from_utf8_lossy(target).into_owned()),
        _ => invalid("too many arguments"),
    }
}
