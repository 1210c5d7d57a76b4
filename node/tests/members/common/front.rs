//! Runs the gateway or the gRPC proxy of either Quorate or etcd.

use std::fs::{self, File};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::etcd::free_address;
use super::{quorate, wait};

/// A proxy process, which is killed on drop.
pub(crate) struct ProxyProcess {
    /// The listen address.
    pub address: String,
    process: Child,
    directory: TempDir,
}

impl ProxyProcess {
    /// Starts Quorate's `gateway` or `grpc-proxy` for these members.
    pub(crate) fn start(subcommand: &str, members: &[&str], flags: &[&str]) -> Self {
        Self::start_with(quorate(), subcommand, members, flags)
    }

    /// Starts etcd's `gateway` or `grpc-proxy`.
    pub(crate) fn start_etcd(subcommand: &str, members: &[&str], flags: &[&str]) -> Self {
        Self::start_with(Command::new("etcd"), subcommand, members, flags)
    }

    fn start_with(
        mut command: Command,
        subcommand: &str,
        members: &[&str],
        flags: &[&str],
    ) -> Self {
        let address = free_address();
        let list = members.join(",");
        command.args([subcommand, "start", "--endpoints", &list, "--listen-addr", &address]);
        if subcommand == "grpc-proxy" {
            command.args(["--advertise-client-url", &address]);
        }
        command.args(flags);
        Self::run(command, address)
    }

    /// Runs any command, and waits until it listens on `address`.
    pub(crate) fn run(mut command: Command, address: String) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let log = File::create(directory.path().join("log")).unwrap();
        command.current_dir(directory.path()).stdout(Stdio::null()).stderr(log);
        let front = Self { process: command.spawn().unwrap(), address, directory };
        wait("a proxy to listen", || TcpStream::connect(&front.address).ok());
        front
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the proxy's log output.
    pub(crate) fn log(&self) -> String {
        super::log_threads::settle(&self.process);
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    /// Sends SIGTERM, and asserts a clean exit.
    pub(crate) fn stop(mut self) {
        super::send_signal(&self.process, "TERM");
        assert!(self.process.wait().unwrap().success(), "{}", self.log());
    }
}

impl Drop for ProxyProcess {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
        if std::thread::panicking() {
            eprintln!("--- log of the proxy at {} ---\n{}", self.address, self.log());
        }
    }
}
