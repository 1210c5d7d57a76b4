//! The directory or S3 prefix that holds an archive, as a flat set of named objects.

mod connection;
mod directory;
mod error;
mod s3;
#[cfg(test)]
mod tests;
mod transport;
mod variables;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::{env, fmt};

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use quorate_core::archive::{GenerationId, Listed, ROOT};

pub use self::error::is_transient;
use self::s3::Bucket;
use self::variables::Variables;

/// Limits the memory of a listing.
const MAX_OBJECTS: usize = 10_000_000;

/// The place of an archive. Neither its text nor its errors contain credentials.
#[derive(Clone)]
pub struct Destination(Kind);

#[derive(Clone)]
enum Kind {
    Directory(PathBuf),
    S3(Bucket),
}

impl Destination {
    /// Parses a path or URL, without contacting it. A failed S3 request is retried up to `retries`
    /// times. Unusable `AWS_*` variables cause a warning, and fail each request.
    pub fn new(url: &str, retries: usize) -> io::Result<Self> {
        if let Some(rest) = url.strip_prefix("s3://") {
            let variables = env::vars_os()
                .map(|(name, value)| (name.display().to_string(), value.display().to_string()));
            return Ok(Self(Kind::S3(Bucket::new(rest, retries, Variables::new(variables))?)));
        }
        let path = match url.strip_prefix("file://").filter(|path| path.starts_with('/')) {
            Some(path) => &*percent_decode_str(path).decode_utf8().map_err(invalid)?,
            None => url,
        };
        // A mistyped URL must not become a relative directory.
        let first = path.split('/').next().unwrap_or_default();
        if path.is_empty()
            || path.starts_with(char::is_whitespace)
            || first.contains(':')
            || path.starts_with("s3//")
        {
            return Err(invalid("expected a directory, file:///directory or s3://bucket/prefix"));
        }
        if first == "~" {
            return Err(invalid("~ is not expanded here; use the full path"));
        }
        Ok(Self(Kind::Directory(std::path::absolute(path)?.components().collect())))
    }

    /// Fails if the `AWS_*` variables are unusable.
    pub fn validate(&self) -> io::Result<()> {
        match &self.0 {
            Kind::Directory(_) => Ok(()),
            Kind::S3(bucket) => bucket.validate(),
        }
    }

    /// Describes the `AWS_*` variables that are ignored or invalid, without their values.
    pub fn warnings(&self) -> &[String] {
        match &self.0 {
            Kind::Directory(_) => &[],
            Kind::S3(bucket) => &bucket.warnings,
        }
    }

    /// Returns the absolute path of a local archive.
    pub fn directory(&self) -> Option<&Path> {
        match &self.0 {
            Kind::Directory(root) => Some(root),
            Kind::S3(_) => None,
        }
    }

    /// Creates or replaces an object, atomically and durably.
    pub async fn put(&self, name: &str, content: Bytes) -> io::Result<()> {
        match &self.0 {
            Kind::Directory(root) => {
                on_disk(root, name, move |root, path| directory::put(root, path, &content)).await
            }
            Kind::S3(bucket) => bucket.put(name, content).await,
        }
    }

    /// Reads an object, if it exists.
    pub async fn get(&self, name: &str) -> io::Result<Option<Bytes>> {
        if_found(match &self.0 {
            Kind::Directory(root) => on_disk(root, name, |_, path| directory::get(path)).await,
            Kind::S3(bucket) => bucket.get(name).await,
        })
    }

    /// Lists all objects below a directory of the archive, in any order.
    pub async fn list(&self, prefix: &str) -> io::Result<Vec<Listed>> {
        let objects = match &self.0 {
            Kind::Directory(root) => on_disk(root, prefix, directory::list).await?,
            Kind::S3(bucket) => bucket.list(prefix).await?,
        };
        if objects.len() > MAX_OBJECTS {
            return Err(io::Error::other(format!("it has more than {MAX_OBJECTS} objects")));
        }
        Ok(objects)
    }

    /// Lists the generations without their objects, in any order.
    pub async fn generations(&self) -> io::Result<Vec<GenerationId>> {
        let names = match &self.0 {
            Kind::Directory(root) => on_disk(root, ROOT, |_, path| directory::names(path)).await?,
            Kind::S3(bucket) => bucket.directories(ROOT).await?,
        };
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, name: &str) -> io::Result<()> {
        let deleted = match &self.0 {
            Kind::Directory(root) => on_disk(root, name, directory::delete).await,
            Kind::S3(bucket) => bucket.delete(name).await,
        };
        if_found(deleted).map(drop)
    }
}

/// Calls `operation` with the root and the object's path, on a thread that may block.
async fn on_disk<T: Send + 'static>(
    root: &Path,
    name: &str,
    operation: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (root, path) = (root.to_owned(), root.join(name));
    tokio::task::spawn_blocking(move || operation(&root, &path)).await?
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The reason must not quote the input, which may contain a secret.
fn invalid(reason: impl fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, reason.to_string())
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Directory(root) => root.display().fmt(f),
            Kind::S3(bucket) => f.write_str(&bucket.url),
        }
    }
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
