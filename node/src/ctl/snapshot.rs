//! `snapshot save`: a backup of the whole cluster in a file.
//!
//! ```text
//!   pieces --> FILE.part --whole, and its checksum right--> synced --> FILE
//! ```
//! So a file of that name is never half a backup. Most of it is on the disk when the last piece comes:
//! a thread syncs what is there while more comes.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::Bytes;
use quorate_core::api::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use tonic::Streaming;

use super::client::{Client, UserChannel};
use super::flags::{Flag, Flags, Kind};
use super::print::Printer;
use super::settings::Settings;
use super::status::{error_text, refusal};
use super::user::texts;
use super::{Exit, Failure, progress};
use crate::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::serve::wait_for_signal;
use crate::utl;

/// Bytes of a file that are written before its disk is told to take them.
const UNSYNCED: usize = 16 << 20;

/// `snapshot save <file>`
pub async fn save(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [path] = texts(args, "snapshot save expects one argument <filename>")?;
    if settings.endpoints.len() > 1 {
        let all = settings.endpoints.join(" ");
        return Err(Failure::new(
            Exit::Arguments,
            format!("snapshot must be requested to one selected node, not multiple [{all}]"),
        ));
    }
    let client = Client::new(settings)?;
    let mut draft = Draft::create(Path::new(&path))?;
    let version = tokio::select! {
        version = receive(&client, settings, &mut draft) => version?,
        // The codes that a shell shows for these signals. But the draft is removed.
        Ok(signal) = wait_for_signal() => {
            return Err(Failure::silent(if signal == "SIGINT" { Exit::CtrlC } else { Exit::Terminated }));
        }
    };
    draft.finish()?;
    printer.line(&format!("Snapshot saved at {path}"))?;
    printer.line(&format!("Server version {version}"))
}

/// Writes the pieces to the file. Returns the version that the server tells.
async fn receive(
    client: &Client,
    settings: &Settings,
    draft: &mut Draft,
) -> Result<String, Failure> {
    let mut member = MaintenanceClient::new(connect(client, &settings.endpoints).await?);
    let pieces = client.in_time(member.snapshot(SnapshotRequest {})).await?;
    let mut pieces: Streaming<SnapshotResponse> =
        pieces.map_err(|status| refusal(&status))?.into_inner();
    let progress = progress::bar(0, "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
    let (mut sum, mut version, mut last) = (Context::new(&SHA256), String::new(), Bytes::new());
    let ended = |status| Failure::new(Exit::Interrupted, error_text(&status));
    while let Some(piece) = pieces.message().await.map_err(ended)? {
        // The last piece is the checksum of those before it.
        sum.update(&last);
        last = piece.blob;
        draft.write(&last)?;
        progress.inc(last.len() as u64);
        progress.set_length(progress.position() + piece.remaining_bytes);
        version = piece.version;
    }
    progress.finish_and_clear();
    if last.len() != SHA256_OUTPUT_LEN || sum.finish().as_ref() != last {
        return Err(Failure::new(
            Exit::Interrupted,
            "the backup does not match its checksum, or is cut off",
        ));
    }
    Ok(version)
}

/// Connects to the only endpoint. If that fails, the error names it: it may be one that nobody gave.
async fn connect(client: &Client, endpoints: &[String]) -> Result<UserChannel, Failure> {
    let why = match client.in_time(client.connect(0)).await {
        Ok(Ok(connected)) => return Ok(connected.channel),
        Ok(Err(status)) => error_text(&status),
        Err(late) => late.into_text(),
    };
    Err(Failure::new(Exit::Connection, format!("{}: {why}", endpoints.concat())))
}

/// The flags of `snapshot restore`, which are those of etcdutl.
pub static RESTORE: [Flag; 10] = [
    Flag::new("data-dir", Kind::Text, "", "the new data directory"),
    Flag::new("wal-dir", Kind::Text, "", "the new directory of the log, if elsewhere"),
    Flag::new("name", Kind::Text, "default", "name of this member"),
    Flag::new(
        "initial-cluster",
        Kind::Text,
        "default=http://localhost:2380",
        "all members of the new cluster",
    ),
    Flag::new("initial-cluster-token", Kind::Text, "etcd-cluster", "the new cluster's token"),
    Flag::new(
        "initial-advertise-peer-urls",
        Kind::Text,
        "http://localhost:2380",
        "where the other members find this one",
    ),
    Flag::switch("skip-hash-check", "take a file without a checksum"),
    Flag::new("bump-revision", Kind::Int, "0", "raise the revision by so much"),
    Flag::switch("mark-compacted", "count all revisions of the backup as compacted"),
    Flag::new("initial-memory-map-size", Kind::Int, "0", "has no effect here"),
];

/// `snapshot status` and `snapshot restore`: the same as with etcdutl, which has them since etcd 3.5.
pub fn on_file(
    word: &str,
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
) -> Result<(), Failure> {
    let given = RESTORE.iter().filter(|flag| word == "restore" && flags.is_given(flag.name));
    let given = given.map(|flag| format!("--{}={}", flag.name, flags.text(flag.name)).into());
    let format = format!("--write-out={}", settings.format.name());
    let files = args.iter().map(|file| OsString::from_vec(file.clone()));
    let line = ["snapshot".into(), word.into(), format.into()].into_iter().chain(given);
    utl::carry_out(line.chain(["--".into()]).chain(files))
}

/// A file that gets its name when all of it is there, and is removed otherwise.
pub struct Draft {
    file: File,
    part: PathBuf,
    path: PathBuf,
    /// Bytes that were written since the thread was woken.
    unsynced: usize,
    /// None when the file is finished.
    thread: Option<SyncThread>,
}

/// Syncs the file each time that it is woken. Ends with the first error, or when nobody can wake it.
struct SyncThread {
    wakeup: SyncSender<()>,
    thread: JoinHandle<io::Result<()>>,
}

impl SyncThread {
    fn spawn(file: File) -> Self {
        let (wakeup, wakeups) = sync_channel(1);
        let thread =
            std::thread::spawn(move || wakeups.into_iter().try_for_each(|()| file.sync_data()));
        Self { wakeup, thread }
    }

    /// Waits for its end. An error that it has met is told to nobody else.
    fn end(self) -> io::Result<()> {
        drop(self.wakeup);
        self.thread.join().expect("it does nothing but sync")
    }
}

impl Draft {
    /// Begins the file at `path`, which only its owner may read.
    pub fn create(path: &Path) -> Result<Self, Failure> {
        let part = PathBuf::from(format!("{}.part", path.display()));
        let opened = open_alone(&part).and_then(|file| Ok((file.try_clone()?, file)));
        let (same, file) = opened
            .map_err(|why| unwritten(format!("could not open {} ({why})", part.display())))?;
        let thread = Some(SyncThread::spawn(same));
        Ok(Self { file, part, path: path.to_owned(), unsynced: 0, thread })
    }

    /// Appends bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file.write_all(bytes).map_err(|why| self.failed(&why))?;
        self.unsynced += bytes.len();
        if self.unsynced >= UNSYNCED
            && let Some(thread) = &self.thread
        {
            // If it is still busy, or has failed, that is seen in the end.
            let _ = thread.wakeup.try_send(());
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Opens what is written so far.
    pub fn reopen(&self) -> Result<File, Failure> {
        let part = self.part.display();
        File::open(&self.part).map_err(|why| unwritten(format!("could not open {part} ({why})")))
    }

    /// Makes it durable, and gives it its name.
    pub fn finish(mut self) -> Result<(), Failure> {
        let synced = self.thread.take().map_or(Ok(()), SyncThread::end);
        synced.and_then(|()| self.file.sync_all()).map_err(|why| self.failed(&why))?;
        let (part, path) = (self.part.display(), self.path.display());
        let renamed = fs::rename(&self.part, &self.path);
        renamed.map_err(|why| unwritten(format!("could not rename {part} to {path} ({why})")))
    }

    fn failed(&self, why: &io::Error) -> Failure {
        unwritten(format!("could not write {} ({why})", self.part.display()))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if has_name(&self.file, &self.part) {
            let _ = fs::remove_file(&self.part);
        }
    }
}

/// Opens an empty file that no other backup is written to.
fn open_alone(path: &Path) -> io::Result<File> {
    let file =
        OpenOptions::new().create(true).write(true).truncate(false).mode(0o600).open(path)?;
    // Another error: this file system has no locks. Another name: the other backup has just become whole.
    if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) || !has_name(&file, path) {
        return Err(io::Error::other("another backup is being saved there"));
    }
    file.set_len(0).map(|()| file)
}

fn has_name(file: &File, path: &Path) -> bool {
    let [opened, named] = [file.metadata(), path.metadata()].map(|it| it.ok().map(|it| it.ino()));
    opened == named
}

fn unwritten(text: String) -> Failure {
    Failure::new(Exit::Output, text)
}
