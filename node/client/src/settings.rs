//! Connection settings.

use std::time::Duration;

use quorate_common::tls::Options;

use crate::credentials::Login;

/// The endpoints, timeouts and credentials of a client.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The endpoints, as the user wrote them.
    pub endpoints: Vec<String>,
    /// The options for TLS endpoints.
    pub tls: Options,
    /// Whether endpoints without a scheme use TLS.
    pub is_secure: bool,
    /// If set, a `unix://` endpoint uses TLS too, and an `http://` endpoint is rejected. The error
    /// names this flag, which allows plaintext.
    pub plaintext_needs: Option<&'static str>,
    /// The timeout of one connection attempt.
    pub dial_timeout: Duration,
    /// The timeout of a short command.
    pub command_timeout: Duration,
    /// Whether the user set `command_timeout` explicitly. If so, it also applies to long-running
    /// commands.
    pub is_timeout_given: bool,
    /// Idle time before a ping.
    pub keepalive_time: Duration,
    /// The timeout for the acknowledgment of a ping.
    pub keepalive_timeout: Duration,
    /// The credentials, if any.
    pub login: Option<Login>,
}
