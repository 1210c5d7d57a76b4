//! Connection settings.

use std::time::Duration;

use quorate_common::tls::Options;

use crate::credentials::Login;

/// The endpoints, timeouts and credentials of a client.
#[derive(Clone, Debug)]
pub struct Settings {
    /// As the user wrote them.
    pub endpoints: Vec<String>,
    /// For endpoints that ask for TLS.
    pub tls: Options,
    /// Whether endpoints without a scheme do.
    pub is_secure: bool,
    /// For one attempt to connect.
    pub dial_timeout: Duration,
    /// For one short command.
    pub command_timeout: Duration,
    /// Whether the user has given that timeout. Then it also holds for commands that can run for
    /// ever.
    pub is_timeout_given: bool,
    /// Idle time before a ping.
    pub keepalive_time: Duration,
    /// Wait for the answer to a ping.
    pub keepalive_timeout: Duration,
    /// The user, if the calls are somebody's.
    pub login: Option<Login>,
}
