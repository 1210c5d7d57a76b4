//! Runs the built binary as real processes, on free loopback ports and in temporary directories.

pub(crate) mod cluster;
pub(crate) mod dns;
pub(crate) mod etcd;
pub(crate) mod front;
pub(crate) mod lease;
mod log_threads;
pub(crate) mod ports;
pub(crate) mod proxy;
pub(crate) mod python;
pub(crate) mod raw;
pub(crate) mod secured;
pub(crate) mod session;
pub(crate) mod terminal;
pub(crate) mod tls;
pub(crate) mod watch;
pub(crate) mod writers;

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use quorate_core::api::etcdserverpb::{
    DeleteRangeRequest, MemberListRequest, PutRequest, RangeRequest, RangeResponse, StatusRequest,
    StatusResponse,
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use etcdserverpb::cluster_client::ClusterClient;
use etcdserverpb::kv_client::KvClient;
use etcdserverpb::lease_client::LeaseClient;
use etcdserverpb::maintenance_client::MaintenanceClient;
use ports::free_port;

pub(crate) use quorate_common::grpc::stubs::etcdserverpb;

/// The timeout for anything that should happen promptly. Test machines are slow and shared.
pub(crate) const SOON: Duration = Duration::from_secs(30);

/// One member: its flags, its directory, and its process while it runs.
pub(crate) struct Server {
    pub client_url: String,
    pub peer_url: String,
    pub data: PathBuf,
    /// The path of Quorate, or of an etcd that takes the same flags.
    program: String,
    flags: Vec<String>,
    log: PathBuf,
    /// The length of the log when the latest process started.
    log_start: usize,
    /// Overrides the limit of open files.
    file_limit: Option<u32>,
    process: Option<Child>,
    _directory: TempDir,
}

impl Server {
    /// Configures a single-member cluster, without starting it.
    pub(crate) fn single() -> Self {
        Self::cluster(1).remove(0)
    }

    /// Configures the members of a cluster, without starting them.
    pub(crate) fn cluster(size: usize) -> Vec<Self> {
        Self::cluster_by(size, str::to_owned)
    }

    /// Like `cluster`, with a function that maps each listen peer URL to the advertised one.
    pub(crate) fn cluster_by(size: usize, advertise: impl Fn(&str) -> String) -> Vec<Self> {
        let ports: Vec<u16> = (0..2 * size).map(|_| free_port()).collect();
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let peers: Vec<String> = ports[..size].iter().map(url).collect();
        let advertised: Vec<String> = peers.iter().map(|url| advertise(url)).collect();
        let initial_cluster = advertised.iter().enumerate().map(|(n, url)| format!("m{n}={url}"));
        let initial_cluster = initial_cluster.collect::<Vec<_>>().join(",");
        let new = |n: usize| {
            let client = url(&ports[size + n]);
            Self::new(&format!("m{n}"), (&peers[n], &advertised[n]), &client, &initial_cluster)
        };
        (0..size).map(new).collect()
    }

    /// Configures a member that joins a running cluster. `add` must add its peer URL to the
    /// cluster, and return the value of `--initial-cluster`.
    pub(crate) fn joining(name: &str, add: impl FnOnce(&str) -> String) -> Self {
        let [peer, client] =
            [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
        let initial_cluster = add(&peer);
        Self::new(name, (&peer, &peer), &client, &initial_cluster)
            .with("--initial-cluster-state=existing")
    }

    fn new(
        name: &str,
        (peer, advertised): (&str, &str),
        client: &str,
        initial_cluster: &str,
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let flags = [
            format!("--name={name}"),
            format!("--data-dir={}", data.display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={advertised}"),
            format!("--initial-cluster={initial_cluster}"),
            "--log-format=text".to_owned(),
        ];
        let log = directory.path().join("log");
        Self {
            client_url: client.to_owned(),
            peer_url: peer.to_owned(),
            data,
            program: env!("CARGO_BIN_EXE_quorate").to_owned(),
            flags: flags.to_vec(),
            log,
            log_start: 0,
            file_limit: None,
            process: None,
            _directory: directory,
        }
    }

    /// Adds a flag.
    pub(crate) fn with(mut self, flag: &str) -> Self {
        self.flags.push(flag.to_owned());
        self
    }

    /// Replaces the flag of the same name.
    pub(crate) fn with_instead(mut self, flag: &str) -> Self {
        let (name, _) = flag.split_once('=').unwrap();
        self.flags.retain(|other| other.split_once('=').is_none_or(|(other, _)| other != name));
        self.with(flag)
    }

    /// Removes a flag by name.
    pub(crate) fn without(mut self, name: &str) -> Self {
        self.flags.retain(|flag| flag.split('=').next() != Some(name));
        self
    }

    /// Switches to the installed etcd, with the same flags.
    pub(crate) fn into_etcd(self) -> Self {
        self.into_program("etcd")
    }

    /// Switches to the etcd binary at this path.
    pub(crate) fn into_program(mut self, etcd: &str) -> Self {
        self.flags.retain(|flag| flag != "--log-format=text");
        etcd.clone_into(&mut self.program);
        self
    }

    /// Makes later starts run our binary, with more flags and an empty log.
    pub(crate) fn become_quorate(&mut self, flags: &[&str]) {
        env!("CARGO_BIN_EXE_quorate").clone_into(&mut self.program);
        self.flags.extend(flags.iter().chain(&["--log-format=text"]).map(|it| (*it).to_owned()));
        fs::remove_file(&self.log).ok();
    }

    /// Returns a Quorate command with this member's flags, even if the member runs etcd.
    pub(crate) fn quorate_command(&self) -> Command {
        let mut command = quorate();
        command.args(&self.flags);
        command
    }

    /// Returns the flags that `snapshot restore` also needs.
    pub(crate) fn bootstrap_flags(&self) -> impl Iterator<Item = &str> {
        let names =
            ["--name=", "--data-dir=", "--initial-cluster=", "--initial-advertise-peer-urls="];
        let is_bootstrap = move |flag: &&String| names.iter().any(|name| flag.starts_with(name));
        self.flags.iter().filter(is_bootstrap).map(String::as_str)
    }

    /// Sets the limit of open files.
    pub(crate) fn with_file_limit(mut self, files: u32) -> Self {
        self.file_limit = Some(files);
        self
    }

    /// Starts the process. It may not be ready yet.
    pub(crate) fn start(&mut self) {
        self.start_with(&mut self.command());
    }

    /// Starts the process from a modified [`Self::command`].
    pub(crate) fn start_with(&mut self, command: &mut Command) {
        assert!(self.process.is_none(), "already running");
        let log = fs::OpenOptions::new().create(true).append(true).open(&self.log).unwrap();
        self.log_start = log.metadata().unwrap().len().try_into().unwrap();
        self.process = Some(command.stderr(log).stdout(Stdio::null()).spawn().unwrap());
    }

    /// Returns the command that starts the member.
    pub(crate) fn command(&self) -> Command {
        let Some(files) = self.file_limit else {
            let mut command = Command::new(&self.program);
            command
                .args(&self.flags)
                .env_clear()
                .envs(env::vars().filter(|(name, _)| name == "PATH"));
            return command;
        };
        let mut command = Command::new("sh");
        command.env_clear().args(["-c", &format!("ulimit -n {files} && exec \"$@\""), "sh"]);
        command.arg(quorate().get_program()).args(&self.flags);
        command
    }

    /// Waits until the member's latest process logs that it is ready.
    pub(crate) fn wait_ready(&self) {
        let line = || self.log().get(self.log_start..)?.find("ready to serve client requests");
        wait("the server to be ready", line);
    }

    /// Starts the member with an empty log, and waits until it is ready.
    pub(crate) fn run(&mut self) {
        self.run_command(self.command());
    }

    /// Like `run`, with a command that wraps [`Self::command`].
    pub(crate) fn run_command(&mut self, mut command: Command) {
        fs::remove_file(&self.log).ok();
        self.start_with(&mut command);
        self.wait_ready();
    }

    /// Returns the member's log output.
    pub(crate) fn log(&self) -> String {
        self.process.iter().for_each(log_threads::settle);
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Returns the peak resident memory in MiB.
    pub(crate) fn peak_memory(&self) -> u64 {
        self.memory("status", "VmHWM:")
    }

    /// Returns the anonymous resident memory in MiB, which excludes the binary.
    pub(crate) fn own_memory(&self) -> u64 {
        self.memory("status", "RssAnon:")
    }

    /// Returns the anonymous memory in huge pages, in MiB.
    pub(crate) fn huge_memory(&self) -> u64 {
        self.memory("smaps_rollup", "AnonHugePages:")
    }

    fn memory(&self, file: &str, field: &str) -> u64 {
        let id = self.process.as_ref().expect("it does not run").id();
        let status = fs::read_to_string(format!("/proc/{id}/{file}")).unwrap();
        let size = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        size.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        let mut process = self.process.take().expect("it does not run");
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Sends a signal, and waits for the process to exit.
    pub(crate) fn stop(&mut self, signal: &str) -> ExitStatus {
        self.signal(signal);
        self.process.take().expect("it does not run").wait().unwrap()
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(self.process.as_ref().expect("it does not run"))
    }

    pub(crate) fn signal(&self, signal: &str) {
        send_signal(self.process.as_ref().expect("it does not run"), signal);
    }

    /// Runs a member that must fail to start, and returns its exit code and output.
    pub(crate) fn run_expecting_failure(&self) -> (Option<i32>, String) {
        run_to_exit(self.command())
    }

    /// Waits for the process to exit on its own.
    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        let process = self.process.as_mut().expect("it does not run");
        let ended = wait("the end of a member", || process.try_wait().unwrap());
        self.process = None;
        ended
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(&self.client_url).await
    }

    /// Sends an HTTP GET, and returns the status and body.
    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        http_get(&self.client_url, path)
    }

    /// Like `get`, but returns connection errors.
    pub(crate) fn try_get(&self, path: &str) -> io::Result<(u16, String)> {
        try_http_get(&self.client_url, path)
    }

    /// Sends an HTTP POST, and returns the status and body.
    pub(crate) fn post(&self, path: &str, body: &str) -> (u16, String) {
        http_post(&self.client_url, path, body)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().ok();
            process.wait().ok();
        }
        if std::thread::panicking() {
            eprintln!("--- log of {} ---\n{}", self.client_url, self.log());
        }
    }
}

/// Returns a command for the binary, with an empty environment.
pub(crate) fn quorate() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.env_clear();
    command
}

/// Sends the signal that `kill -s` calls `name`.
pub(crate) fn send_signal(process: &Child, name: &str) {
    let signal = match name {
        "CONT" => Signal::CONT,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        _ => panic!("unknown signal {name}"),
    };
    kill_process(Pid::from_child(process), signal).unwrap();
}

/// Returns the size, modification time and status change time of `path` and everything below it.
pub(crate) fn metadata_tree(path: &Path) -> BTreeMap<PathBuf, (u64, [i64; 4])> {
    let data = path.symlink_metadata().unwrap();
    let times = [data.mtime(), data.mtime_nsec(), data.ctime(), data.ctime_nsec()];
    let mut tree = BTreeMap::from([(path.to_owned(), (data.size(), times))]);
    if data.is_dir() {
        tree.extend(fs::read_dir(path).unwrap().flat_map(|it| metadata_tree(&it.unwrap().path())));
    }
    tree
}

/// Runs a command, and returns its exit code and its stdout followed by stderr.
pub(crate) fn run_to_exit(mut command: Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

/// Polls until the closure returns a value. Panics after `SOON`.
pub(crate) fn wait<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    wait_within(SOON, what, poll)
}

/// Like `wait`, with a custom timeout.
pub(crate) fn wait_within<T>(
    limit: Duration,
    what: &str,
    mut poll: impl FnMut() -> Option<T>,
) -> T {
    let begin = Instant::now();
    loop {
        if let Some(response) = poll() {
            return response;
        }
        assert!(begin.elapsed() < limit, "waited too long for {what}");
        // Most polls read a whole log or start a process, so long waits poll less often.
        std::thread::sleep(
            Duration::from_millis(5) + begin.elapsed().min(Duration::from_secs(1)) / 25,
        );
    }
}

/// Returns a hash of each file under `root`. Hashes keep assertion failures short.
pub(crate) fn files(root: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    let mut open = vec![root.to_owned()];
    while let Some(directory) = open.pop() {
        let Ok(entries) = fs::read_dir(&directory) else { continue };
        for entry in entries {
            let path = entry.unwrap().path();
            if path.is_dir() {
                open.push(path);
            } else {
                let mut hasher = DefaultHasher::new();
                fs::read(&path).unwrap().hash(&mut hasher);
                found.insert(path, hasher.finish());
            }
        }
    }
    found
}

/// Sends a GET with HTTP/1.0, so that the response is not chunked.
pub(crate) fn http_get(url: &str, path: &str) -> (u16, String) {
    try_http_get(url, path).unwrap()
}

/// Like `http_get`, but returns connection errors.
pub(crate) fn try_http_get(url: &str, path: &str) -> io::Result<(u16, String)> {
    send_http(url, &format!("GET {path}"), "", "")
}

/// Sends a POST, and returns the status and body.
pub(crate) fn http_post(url: &str, path: &str, body: &str) -> (u16, String) {
    http_post_with(url, path, "", body)
}

/// Like `http_post`, with an extra header as `name: value`.
pub(crate) fn http_post_with(url: &str, path: &str, header: &str, body: &str) -> (u16, String) {
    send_http(url, &format!("POST {path}"), header, body).unwrap()
}

/// Sends an HTTP/1.0 request, and returns the status and body.
pub(crate) fn send_http(
    url: &str,
    method_and_path: &str,
    header: &str,
    body: &str,
) -> io::Result<(u16, String)> {
    let address = url.strip_prefix("http://").unwrap();
    let mut stream = std::net::TcpStream::connect(address)?;
    let length = body.len();
    let head = format!("{method_and_path} HTTP/1.0\r\nHost: {address}\r\nConnection: close");
    let header = if header.is_empty() { String::new() } else { format!("\r\n{header}") };
    let request = format!("{head}{header}\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    if stream.read_to_string(&mut response)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let status = response.split(' ').nth(1).unwrap().parse().unwrap();
    let body = response.split_once("\r\n\r\n").unwrap().1.to_owned();
    Ok((status, body))
}

/// Builds a request. With `needs_leader`, a member without a leader rejects it.
pub(crate) fn request<Message>(message: Message, needs_leader: bool) -> Request<Message> {
    let mut request = Request::new(message);
    if needs_leader {
        request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    }
    request
}

/// A client of one member.
#[derive(Clone)]
pub(crate) struct Client {
    pub kv: KvClient<Channel>,
    pub lease: LeaseClient<Channel>,
    pub cluster: ClusterClient<Channel>,
    pub maintenance: MaintenanceClient<Channel>,
}

impl Client {
    pub(crate) async fn connect(url: &str) -> Self {
        let channel = Endpoint::from_shared(url.to_owned()).unwrap().connect_lazy();
        Self {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
            lease: LeaseClient::new(channel.clone()),
            cluster: ClusterClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
        }
    }

    /// Puts a key, and returns the revision.
    pub(crate) async fn put(&self, key: &str, value: &str) -> Result<i64, Status> {
        let put = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        let response = self.kv.clone().put(put).await?.into_inner();
        Ok(response.header.unwrap().revision)
    }

    /// Reads the value of a key.
    pub(crate) async fn get(&self, key: &str) -> Result<Option<String>, Status> {
        let range = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        let mut response = self.range(range).await?;
        Ok(response.kvs.pop().map(|kv| String::from_utf8(kv.value.to_vec()).unwrap()))
    }

    pub(crate) async fn range(&self, range: RangeRequest) -> Result<RangeResponse, Status> {
        Ok(self.kv.clone().range(range).await?.into_inner())
    }

    /// Reads all key-values from this member's local store.
    pub(crate) async fn all(&self) -> RangeResponse {
        let everything = vec![0u8];
        let range = RangeRequest {
            key: everything.clone().into(),
            range_end: everything.into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let mut response = self.range(range).await.unwrap();
        response.header = None;
        response
    }

    /// Deletes a key, and returns the number of keys deleted.
    pub(crate) async fn delete(&self, key: &str) -> Result<i64, Status> {
        let delete = DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() };
        Ok(self.kv.clone().delete_range(delete).await?.into_inner().deleted)
    }

    pub(crate) async fn status(&self) -> Result<StatusResponse, Status> {
        Ok(self.maintenance.clone().status(StatusRequest {}).await?.into_inner())
    }

    pub(crate) async fn members(
        &self,
    ) -> Result<Vec<quorate_core::api::etcdserverpb::Member>, Status> {
        let request = MemberListRequest { linearizable: true };
        Ok(self.cluster.clone().member_list(request).await?.into_inner().members)
    }
}
