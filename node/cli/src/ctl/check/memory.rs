//! Reads a server's resident memory from its metrics endpoint.

use bytes::Bytes;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use quorate_client::client;
use quorate_client::connector::Connector;

use super::REQUEST_TIMEOUT;
use crate::ctl::settings::Settings;

/// The name of the metric.
pub(crate) const METRIC: &str = "process_resident_memory_bytes";

/// Far more than any real metrics response.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Returns an endpoint's resident memory in bytes.
pub(crate) async fn resident_bytes(endpoint: &str, settings: &Settings) -> Result<f64, String> {
    let metrics = tokio::time::timeout(REQUEST_TIMEOUT, fetch(endpoint, settings)).await;
    let metrics =
        metrics.map_err(|_| format!("fetch error: no response within {REQUEST_TIMEOUT:?}"))?;
    let metrics = metrics.map_err(|error| format!("fetch error: {error}"))?;
    parse_resident(&metrics).ok_or_else(|| format!("could not find: {METRIC}"))
}

async fn fetch(endpoint: &str, settings: &Settings) -> Result<String, String> {
    let target =
        client::dial_target(endpoint, settings, b"http/1.1").map_err(|failure| failure.text)?;
    let connector = Connector::new(target, Default::default());
    let stream = connector.connect().await.map_err(|error| error.to_string())?;
    let (mut sender, connection) =
        http1::handshake(stream).await.map_err(|error| error.to_string())?;
    tokio::spawn(connection);
    let host = endpoint.rsplit('/').next().unwrap_or(endpoint);
    let request = Request::get("/metrics").header(HOST, host).body(Empty::<Bytes>::new());
    let request = request.map_err(|error| error.to_string())?;
    let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
    if response.status() != StatusCode::OK {
        return Err(format!("{endpoint}/metrics returned {}", response.status()));
    }
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    let body = body.map_err(|error| error.to_string())?.to_bytes();
    Ok(String::from_utf8_lossy(&body).into_owned())
}

fn parse_resident(metrics: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(METRIC)?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metric_is_found_among_others() {
        let metrics = "# HELP process_resident_memory_bytes Resident memory.\n\
                    process_resident_memory_bytes_other 1\nprocess_resident_memory_bytes 3.5e+07\n";
        assert_eq!((parse_resident(metrics), parse_resident("other 1\n")), (Some(3.5e7), None));
    }
}
