//! Drives the core's `Registration` state machine against a discovery service.
//!
//! At most one request is in flight. A new request cancels the previous one.

use std::pin::Pin;

use quorate_client::v2_discovery::Service;
use quorate_common::clock::TICK;
use quorate_core::discovery::{
    DiscoveryError, Input, Output, Registration, RegistryRequest, RegistryResponse,
};
use quorate_core::types::Ticks;
use tokio::time::sleep;

use super::registry;
use crate::diagnostics::waiting::Waiting;

/// The interval between ticks of the state machine.
const TICK_INTERVAL: Ticks = Ticks(10);

/// The request in flight, with its number.
type Pending<'a> = Option<(u64, Pin<Box<dyn Future<Output = RegistryResponse> + Send + 'a>>)>;

/// A v3 or v2 discovery service.
pub(crate) enum DiscoveryService<'a> {
    /// A v3 service, and the discovery token.
    V3(registry::RegistryClient, &'a str),
    V2(&'a Service),
}

impl DiscoveryService<'_> {
    async fn send(&self, request: RegistryRequest) -> RegistryResponse {
        match self {
            Self::V3(registry, token) => registry.send(token, request).await,
            Self::V2(service) => service.send(request).await,
        }
    }

    /// Returns the TLS error that may explain a failed request.
    fn tls_error(&self) -> Option<String> {
        match self {
            Self::V3(registry, _) => registry.tls_error(),
            Self::V2(_) => None,
        }
    }
}

/// Runs the registration to completion, and returns the values that the initial members registered.
pub(crate) async fn drive(
    mut machine: Registration,
    service: &DiscoveryService<'_>,
    waiting: &Waiting,
) -> Result<Vec<String>, DiscoveryError> {
    let mut pending = None;
    let mut input = Input::Tick(Ticks(0));
    loop {
        let mut outputs = Vec::new();
        machine.step(input, &mut outputs);
        for output in outputs {
            match output {
                Output::Ask(number, request) => {
                    pending = Some((number, Box::pin(service.send(request)) as Pin<Box<_>>));
                }
                Output::Waiting(registered, size) => {
                    let text = format!("{registered} of {size} initial members have registered");
                    if waiting.set_detail(&text) {
                        tracing::info!("{text}");
                    }
                }
                Output::Trouble(error, pause) => {
                    pending = None;
                    report_failure(&error, pause, service, waiting);
                }
                Output::Found(values) => return Ok(values),
                Output::Refused(rejection) => return Err(rejection),
            }
        }
        input = next_input(&mut pending).await;
    }
}

/// Waits for the pending response or the next tick.
async fn next_input(pending: &mut Pending<'_>) -> Input {
    let timer = sleep(TICK * u32::try_from(TICK_INTERVAL.0).unwrap_or(u32::MAX));
    let Some((number, response)) = pending else {
        timer.await;
        return Input::Tick(TICK_INTERVAL);
    };
    let number = *number;
    tokio::select! {
        response = response => {
            *pending = None;
            Input::Answered(number, response)
        }
        () = timer => Input::Tick(TICK_INTERVAL),
    }
}

fn report_failure(error: &str, pause: Ticks, service: &DiscoveryService<'_>, waiting: &Waiting) {
    let detail = service.tls_error().map_or(String::new(), |detail| format!(" ({detail})"));
    if waiting.set_detail(&format!("{error}{detail}")) {
        let pause = TICK * u32::try_from(pause.0).unwrap_or(u32::MAX);
        tracing::warn!("discovery request failed: {error}{detail}; retrying in {pause:?}");
    }
}
