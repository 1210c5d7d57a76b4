//! The names that 0.3.0 gave to renamed items. Each module is re-exported at its released path.
#![allow(missing_docs, reason = "each note names the documented method")]

use std::time::Duration;

use quorate_core::discovery::{RegistryRequest, RegistryResponse};

use crate::client::Client;
use crate::v2_discovery::Service;

pub mod client {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::client::{RetryPolicy as Repeat, dial_target as place};
}

pub mod connector {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::connector::{DialTarget as Place, LastTlsError as Trouble};
}

pub mod dns {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::dns::SrvService as Whom;
}

pub mod watchers {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::watchers::WatchUpdate as News;
}

impl Client {
    #[deprecated(since = "0.4.0", note = "renamed to `current_endpoint`")]
    pub fn place(&self) -> usize {
        self.current_endpoint()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `failover_timeout`")]
    pub fn patience(&self) -> Option<Duration> {
        self.failover_timeout()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `take_tls_error`")]
    pub fn trouble(&self) -> Option<String> {
        self.take_tls_error()
    }
}

impl Service {
    #[deprecated(since = "0.4.0", note = "renamed to `send`")]
    pub async fn ask(&self, question: RegistryRequest) -> RegistryResponse {
        self.send(question).await
    }
}
