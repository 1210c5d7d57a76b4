//! A service registry that misses a compaction.
//!
//! The registry lists a prefix, and then watches it. While it is disconnected, the events that it
//! needs may be compacted. Resuming at the compact revision skips them. The fix lists again.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_client::{Client, Error, EventType, GetOptions, WatchOptions};

use super::{Version, time};

const PREFIX: &str = "services/";

/// A local copy of the registered services.
#[derive(Default)]
pub(crate) struct Registry {
    pub services: BTreeSet<String>,
    /// The revision of `services`, or `None` if they must be listed.
    revision: Option<i64>,
}

impl Registry {
    /// Follows all changes until the service `key` is registered.
    pub(crate) async fn wait_for(&mut self, client: &mut Client, key: &str, version: Version) {
        while !self.services.contains(key) {
            let result = match self.revision {
                None => self.list(client).await,
                Some(revision) => self.watch(client, revision, key, version).await,
            };
            if result.is_err() {
                time::sleep(Duration::from_millis(200)).await;
            }
        }
    }

    /// Replaces the copy with the current services.
    pub(crate) async fn list(&mut self, client: &mut Client) -> Result<(), Error> {
        let response = client.get(PREFIX, Some(GetOptions::new().with_prefix())).await?;
        let keys = response.kvs().iter().map(|kv| kv.key_str().map(str::to_owned));
        self.services = keys.collect::<Result<_, _>>()?;
        self.revision = response.header().map(|header| header.revision());
        Ok(())
    }

    async fn watch(
        &mut self,
        client: &mut Client,
        after: i64,
        key: &str,
        version: Version,
    ) -> Result<(), Error> {
        let options = WatchOptions::new().with_prefix().with_start_revision(after + 1);
        let mut stream = client.watch(PREFIX, Some(options)).await?;
        while !self.services.contains(key)
            && let Some(response) = stream.message().await?
        {
            if response.compact_revision() > 0 {
                self.revision = match version {
                    Version::Broken => Some(response.compact_revision() - 1),
                    Version::Fixed => None,
                };
                break;
            }
            for event in response.events() {
                let Some(kv) = event.kv() else { continue };
                match event.event_type() {
                    EventType::Put => self.services.insert(kv.key_str()?.to_owned()),
                    EventType::Delete => self.services.remove(kv.key_str()?),
                };
                self.revision = Some(kv.mod_revision());
            }
        }
        Ok(())
    }
}
