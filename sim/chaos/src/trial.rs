//! One run of a seed: `--before`, the program under faults, and `--after`, on one cluster.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Instant;
use std::{env, fs, io};

use quorate_sim_app::live::LiveCluster;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::args::Args;
use crate::program::Program;
use crate::{INTERRUPTED, POLL};

const PREFIX: &str = "quorate-chaos-";

/// The reason why a command has failed.
type Failure = Option<String>;

pub(crate) struct Trial<'a> {
    args: &'a Args,
    seed: u64,
    cluster: &'a mut LiveCluster,
    directory: TempDir,
}

impl<'a> Trial<'a> {
    pub(crate) fn new(args: &'a Args, seed: u64, cluster: &'a mut LiveCluster) -> io::Result<Self> {
        let directory = TempDir::with_prefix(PREFIX).or_else(|error| {
            let fallback = fs::create_dir_all(&args.out)
                .and_then(|()| TempDir::with_prefix_in(PREFIX, &args.out));
            fallback.map_err(|_| {
                io::Error::other(format!(
                    "cannot create a temporary directory; set TMPDIR: {error}"
                ))
            })
        })?;
        Ok(Self { args, seed, cluster, directory })
    }

    pub(crate) async fn run(self) -> io::Result<Failure> {
        let args = self.args;
        if let Some(error) = self.run_script("--before", args.before.as_ref()).await? {
            return Ok(Some(error));
        }
        self.cluster.begin_program(args.fault_time(), args.warm_up());
        let started = Instant::now();
        let deadline = || args.deadline(started, self.cluster.first_connection());
        let mut program = self.start(&args.command)?;
        let failure = self.wait(&mut program, started, deadline).await?;
        // Killing the rest of its processes would look like the program giving up their calls.
        self.cluster.end_program();
        program.finish().await;
        if failure.is_some() || args.after.is_none() {
            return Ok(failure);
        }
        let deadline = Instant::now() + args.timeout();
        while !self.cluster.have_faults_ended() {
            if self.cluster.has_failed() || INTERRUPTED.get().is_some() || Instant::now() > deadline
            {
                return Ok(Some("stopped before the cluster was stable for --after".to_owned()));
            }
            sleep(POLL).await;
        }
        self.run_script("--after", args.after.as_ref()).await
    }

    async fn run_script(&self, flag: &str, script: Option<&OsString>) -> io::Result<Failure> {
        let Some(script) = script else { return Ok(None) };
        let started = Instant::now();
        let mut shell = self.start(&["sh".into(), "-c".into(), script.clone()])?;
        let failure = self.wait(&mut shell, started, || started + self.args.timeout()).await?;
        shell.finish().await;
        Ok(failure.map(|reason| format!("the {flag} command: {reason}")))
    }

    fn start(&self, words: &[OsString]) -> io::Result<Program> {
        let endpoints = OsString::from(self.cluster.urls().join(","));
        let variables = [
            ("ETCD_ENDPOINTS", endpoints.clone()),
            ("ETCDCTL_ENDPOINTS", endpoints),
            ("QUORATE_CHAOS_SEED", self.seed.to_string().into()),
            ("QUORATE_CHAOS_FAULT_SECONDS", self.args.fault_time().as_secs().to_string().into()),
            ("QUORATE_CHAOS_FAULTS_ENDED", self.marker().into()),
            // Python would delay its output to a pipe, and lose it if it is killed.
            ("PYTHONUNBUFFERED", env::var_os("PYTHONUNBUFFERED").unwrap_or_else(|| "1".into())),
        ];
        self.mark_end_of_faults()?;
        Program::start(words, &variables, self.cluster.output_recorder())
    }

    /// Waits until the command or the cluster stops.
    async fn wait(
        &self,
        program: &mut Program,
        started: Instant,
        deadline: impl Fn() -> Instant,
    ) -> io::Result<Failure> {
        while !self.cluster.has_failed() {
            if INTERRUPTED.get().is_some() {
                program.terminate().await?;
                return Ok(Some("interrupted by a signal".to_owned()));
            }
            if let Some(status) = program.exit_status()? {
                return Ok((!status.success()).then(|| status.to_string()));
            }
            if Instant::now() >= deadline() {
                return Ok(Some(format!(
                    "killed after the timeout of {:.0?}",
                    deadline() - started
                )));
            }
            self.mark_end_of_faults()?;
            sleep(POLL).await;
        }
        Ok(Some("killed because the cluster has stopped".to_owned()))
    }

    /// Returns the file that exists once the faults have ended.
    fn marker(&self) -> PathBuf {
        self.directory.path().join("faults-ended")
    }

    fn mark_end_of_faults(&self) -> io::Result<()> {
        let path = self.marker();
        if !self.cluster.have_faults_ended() || path.exists() {
            return Ok(());
        }
        fs::create_dir_all(self.directory.path())
            .and_then(|()| fs::write(&path, ""))
            .map_err(|error| io::Error::other(format!("cannot write {}: {error}", path.display())))
    }
}
