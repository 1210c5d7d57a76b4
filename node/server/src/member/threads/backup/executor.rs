//! Executes the backup's tasks, at the destination and in the data directory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::destination::Destination;
use quorate_common::descriptors::note_shortage;
use quorate_common::fs::{make_directory, remove_if_there, replace_file};
use quorate_core::archive::coordinator::{Disk, MARKER, Response, SpoolFile, Task};
use quorate_core::archive::{Generation, Request, Upload};
use quorate_core::router::DiskSpace;
use tokio::task::block_in_place;

use crate::backend::space::{Space, measure};
use crate::config::Config;
use crate::error::Error;

/// The file in the data directory that lists the generations which this member may delete.
pub(crate) const RECORD: &str = "member/generations";
pub(crate) const STATE: &str = "member/backup-state";
/// The directory of the segments that wait for their upload.
pub(crate) const SPOOL: &str = "member/backup-backlog";
const SPOOL_DRAFT: &str = "segment.new";

pub(crate) struct Executor {
    pub destination: Destination,
    data_dir: PathBuf,
    /// The file systems of the data and WAL directories.
    own_devices: Vec<u64>,
}

impl Executor {
    pub(crate) fn new(config: &Config, destination: Destination) -> Self {
        let own = config.wal_dir.iter().chain([&config.data_dir]);
        let own_devices = own.flat_map(fs::metadata).map(|metadata| metadata.dev()).collect();
        Self { destination, data_dir: config.data_dir.clone(), own_devices }
    }

    /// Returns the segments that earlier processes have saved.
    pub(crate) fn list_spool(&self) -> Result<Vec<SpoolFile>, Error> {
        let directory = self.data_dir.join(SPOOL);
        let list = || {
            let mut files = Vec::new();
            for entry in fs::read_dir(&directory)? {
                let entry = entry?;
                let (name, bytes) = (entry.file_name(), entry.metadata()?.len());
                files.extend(SpoolFile::parse(&name.to_string_lossy(), bytes));
            }
            io::Result::Ok(files)
        };
        match list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            files => files.map_err(|error| Error::file("read", &directory, error)),
        }
    }

    /// Measures the disk that holds the spool.
    pub(crate) fn data_disk(&self, space: &Space) -> Disk {
        let ([DiskSpace { merging, .. }, _], store_bytes) = space.usage();
        disk(DiskSpace { merging, ..measure(&self.data_dir.join("member")) }, store_bytes)
    }

    pub(crate) async fn execute(&self, task: Task, store_bytes: u64) -> io::Result<Response> {
        match task {
            Task::Request(Request::Put(upload), timeout) => {
                self.put(&upload, timeout, store_bytes).await?;
            }
            Task::Request(Request::List(prefix), _) => {
                return self.destination.list(&prefix).await.map(Response::Listing);
            }
            Task::Request(Request::Delete(name), _) => self.destination.delete(&name).await?,
            Task::PutReport(name, content) => self.destination.put(&name, content).await?,
            Task::Request(Request::SaveRecord(content), _) => self.save(RECORD, &content)?,
            Task::SaveState(content) => self.save(STATE, &content)?,
            Task::SetMarker(true) => self.save(MARKER, &[])?,
            Task::SetMarker(false) => remove_if_there(&self.data_dir.join(MARKER))?,
            Task::CheckMarker => {
                return fs::exists(self.data_dir.join(MARKER)).map(Response::HasMarker);
            }
            Task::WriteSpool(file, upload) => block_in_place(|| self.write_spool(file, &upload))?,
            Task::ReadSpool(file) => return block_in_place(|| self.read_spool(file)),
            Task::RemoveSpool(file) => block_in_place(|| remove_if_there(&self.path_of(file)))?,
            Task::ListGenerations => {
                return self.destination.generations().await.map(Response::Generations);
            }
            Task::Inspect(id) => {
                let listing = self.destination.list(&id.directory()).await?;
                return Ok(Response::Generation(Generation::of(id, listing)));
            }
            Task::Verify(object) => {
                let content = self.destination.get(&object.listed.name).await?;
                return Ok(Response::IsIntact(
                    content.is_some_and(|it| object.verify(&it).is_ok()),
                ));
            }
        }
        Ok(Response::Done)
    }

    async fn put(
        &self,
        upload: &Upload,
        timeout: Option<Duration>,
        store_bytes: u64,
    ) -> io::Result<()> {
        let (name, content, root) = (upload.name(), upload.encode(), self.destination.directory());
        // Retention writes an empty object to read the clock, and must be able to go on.
        if let Some(root) = root.filter(|_| !content.is_empty()) {
            block_in_place(|| self.check_headroom(root, store_bytes))?;
        }
        let put = self.destination.put(&name, content);
        // A system call cannot be canceled, so a retry would only compete with it.
        let Some(limit) = timeout.filter(|_| root.is_none()) else { return put.await };
        let result = tokio::time::timeout(limit, put).await;
        result.map_err(|_| io::Error::other(format!("an upload took longer than {limit:?}")))?
    }

    /// An archive on the member's own disk counts as full before the member would run out of space.
    fn check_headroom(&self, root: &Path, store_bytes: u64) -> io::Result<()> {
        let existing = root.ancestors().find(|path| path.exists()).unwrap_or(root);
        if self.own_devices.contains(&existing.metadata()?.dev())
            && !disk(measure(existing), store_bytes).has_space_for(0)
        {
            return Err(io::Error::other("the member needs the remaining space on this disk"));
        }
        Ok(())
    }

    fn save(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let path = self.data_dir.join(name);
        replace_file(&path, &path.with_extension("new"), content)
            .map_err(|error| io::Error::other(Error::file("write", &path, error)))
    }

    fn path_of(&self, file: SpoolFile) -> PathBuf {
        self.data_dir.join(SPOOL).join(file.file_name())
    }

    fn write_spool(&self, file: SpoolFile, upload: &Upload) -> io::Result<()> {
        let directory = self.data_dir.join(SPOOL);
        // A data directory that was moved must not reappear, or the next start would find it empty.
        self.data_dir.join("member").metadata()?;
        make_directory(&directory)?;
        replace_file(&self.path_of(file), &directory.join(SPOOL_DRAFT), &upload.encode())
    }

    fn read_spool(&self, file: SpoolFile) -> io::Result<Response> {
        let upload = match fs::read(self.path_of(file)) {
            Err(error) if note_shortage(&error) => return Err(error),
            content => content.ok().and_then(|content| file.decode(&content.into())),
        };
        Ok(upload.map_or(Response::IsIntact(false), Response::Segment))
    }
}

fn disk(space: DiskSpace, store_bytes: u64) -> Disk {
    Disk { size: space.size, spare: space.left(store_bytes) }
}
