//! Objects under a prefix of an S3 bucket, configured by the `AWS_*` variables.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3ConfigKey, Checksum};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Error, ObjectStore, ObjectStoreExt, RetryConfig};
use quorate_core::archive::{Listed, ROOT};

use super::error::{is_transient, response};
use super::variables::{Variables, is_name};
use super::{MAX_OBJECTS, invalid};

#[derive(Clone)]
pub(crate) struct Bucket {
    pub url: String,
    pub warnings: Vec<String>,
    /// Every request fails with this error, if the variables are unusable.
    stores: Result<Arc<Stores>, String>,
}

/// A bucket with Object Lock rejects an upload without a checksum header, and some servers reject
/// one with it. Uploads use the form that was not rejected last.
struct Stores {
    plain: PrefixStore<AmazonS3>,
    checksummed: PrefixStore<AmazonS3>,
    needs_checksum: AtomicBool,
}

impl Bucket {
    /// `location` is the URL without its scheme.
    pub(crate) fn new(
        location: &str,
        max_retries: usize,
        mut variables: Variables,
    ) -> io::Result<Self> {
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        if !is_name(bucket) || prefix.contains(['?', '#', '@']) {
            return Err(invalid(
                "expected s3://bucket/prefix; set the endpoint and credentials in \
                 AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ));
        }
        let prefix = Path::parse(prefix)
            .map_err(|_| invalid("the prefix has an empty, relative or unprintable segment"))?;
        let builder = variables
            .configure(bucket)
            .with_retry(RetryConfig { max_retries, ..RetryConfig::default() })
            // Objects are deleted in order, and not every S3 server has the bulk call.
            .with_disable_bulk_delete(true);
        let build = || -> Result<_, Error> {
            let plain = builder.clone().build()?;
            let mut builder = builder.with_credentials(plain.credentials().clone());
            if builder.get_config_value(&AmazonS3ConfigKey::Checksum).is_none() {
                builder = builder.with_checksum_algorithm(Checksum::SHA256);
            }
            let [plain, checksummed] =
                [plain, builder.build()?].map(|store| PrefixStore::new(store, prefix.clone()));
            Ok(Arc::new(Stores { plain, checksummed, needs_checksum: false.into() }))
        };
        let Variables { mut warnings, errors, .. } = variables;
        let stores = match errors.is_empty() {
            // The library's message can quote a value.
            true => build().map_err(|_| "an AWS_* variable has an invalid value".to_owned()),
            false => Err(errors.join("; ")),
        };
        if let Err(reason) = &stores {
            warnings.push(format!("{reason}; nothing is archived until you fix that and restart"));
        }
        Ok(Self { url: format!("s3://{bucket}/{prefix}"), warnings, stores })
    }

    /// Fails if the variables allow no request.
    pub(crate) fn validate(&self) -> io::Result<()> {
        self.stores().map(drop)
    }

    fn stores(&self) -> io::Result<&Stores> {
        self.stores.as_deref().map_err(invalid)
    }

    pub(crate) async fn put(&self, name: &str, content: Bytes) -> io::Result<()> {
        let (stores, path, content) = (self.stores()?, &Path::from(name), &content);
        let put = |with_checksum| async move {
            let store = if with_checksum { &stores.checksummed } else { &stores.plain };
            io::Result::Ok(store.put(path, content.clone().into()).await.map(drop)?)
        };
        let with_checksum = stores.needs_checksum.load(Relaxed);
        let Err(error) = put(with_checksum).await else { return Ok(()) };
        let is_form_rejected = match response(&error) {
            Some((400, _)) => !is_transient(&error),
            Some((403 | 501, _)) => with_checksum,
            Some(_) | None => false,
        };
        if !is_form_rejected {
            return Err(error);
        }
        // Stored first, because the caller may cancel a slow upload.
        stores.needs_checksum.store(!with_checksum, Relaxed);
        let Err(second) = put(!with_checksum).await else { return Ok(()) };
        stores.needs_checksum.store(with_checksum, Relaxed);
        // The response to the upload without a checksum would hide the cause under Object Lock.
        Err(if with_checksum { error } else { second })
    }

    pub(crate) async fn get(&self, name: &str) -> io::Result<Bytes> {
        Ok(self.stores()?.plain.get(&name.into()).await?.bytes().await?)
    }

    pub(crate) async fn list(&self, prefix: &str) -> io::Result<Vec<Listed>> {
        let objects = self.stores()?.plain.list(Some(&prefix.into())).map_ok(|object| Listed {
            name: object.location.into(),
            size: object.size,
            modified: u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0),
        });
        match objects.take(MAX_OBJECTS + 1).try_collect().await {
            // One unprintable name fails a whole listing, so look only where the archive is.
            Err(Error::InvalidPath { .. }) if prefix.is_empty() => Box::pin(self.list(ROOT)).await,
            objects => Ok(objects?),
        }
    }

    /// Returns the names of the directories directly below `prefix`.
    pub(crate) async fn directories(&self, prefix: &str) -> io::Result<Vec<String>> {
        let listing = self.stores()?.plain.list_with_delimiter(Some(&prefix.into())).await?;
        Ok(listing.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    pub(crate) async fn delete(&self, name: &str) -> io::Result<()> {
        Ok(self.stores()?.plain.delete(&name.into()).await?)
    }
}
