//! Runs a member as a process: flags, logger, signals and exit codes.

use std::ffi::OsString;
use std::pin::pin;
use std::process::{ExitCode, exit};

use quorate_common::runtime::wait_for_signal;
use quorate_common::{descriptors, logging, to_stderr};
use quorate_server::internal::{
    MemberConfig, ProcessHooks, Task, check_migration, is_loading, read, start_dedicated,
};
use quorate_server::{Error, ErrorKind, Server};

use crate::allocator;

/// Runs the server with this command line.
pub(crate) fn run(args: &[OsString]) -> ExitCode {
    let variables: Vec<_> = std::env::vars_os().collect();
    match read(args, &variables) {
        Ok(Task::Print(text)) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Ok(Task::Serve(config)) => finish(serve(*config)),
        Ok(Task::CheckMigration(config)) => finish(dry_run(&config)),
        Ok(Task::Proxy(config)) => finish(quorate_proxy::legacy::run(&config)),
        Err(usage_error) => {
            to_stderr!("quorate: {}", usage_error.text);
            ExitCode::from(usage_error.code)
        }
    }
}

fn finish(served: Result<(), String>) -> ExitCode {
    let Err(error) = served else { return ExitCode::SUCCESS };
    logging::report_fatal(error);
    ExitCode::FAILURE
}

fn serve(config: MemberConfig) -> Result<(), String> {
    logging::start(&config.log)?;
    logging::outputs::abort_on_panic();
    descriptors::raise()?;
    allocator::return_freed_memory()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot install signal handlers: {error}"))?;
    match runtime.block_on(run_until_signal(config))?.shutdown() {
        Err(error) if error.kind() != ErrorKind::Removed => Err(error.to_string()),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn dry_run(config: &MemberConfig) -> Result<(), String> {
    // The running etcd owns the configured log files.
    let (level, outputs) = (tracing::Level::WARN.into(), vec![logging::Output::Stderr]);
    logging::start(&logging::LogConfig { level, outputs, ..config.log.clone() })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let report = runtime.map_err(|error| error.to_string())?.block_on(check_migration(config));
    print!("{}", report.map_err(|reason| format!("the migration is blocked: {reason}"))?);
    Ok(())
}

/// Starts the member, and returns it after a signal or once it has stopped.
async fn run_until_signal(config: MemberConfig) -> Result<Server, String> {
    let hooks =
        ProcessHooks { on_failure: exit_on_failure, on_store_size: allocator::choose_pages };
    let start = async { tokio::task::spawn_blocking(move || start_dedicated(config, hooks)).await };
    let mut signal = pin!(wait_for_signal());
    let started = tokio::select! {
        // Install the handlers first: PID 1 of a container ignores signals that have none.
        biased;
        signal = &mut signal => exit_during_startup(signal?),
        started = start => started.expect("a panic aborts the process"),
    };
    let server = started.map_err(|error| error.to_string())?;
    tokio::select! {
        signal = signal => match signal? {
            signal if is_loading(&server) => exit_during_startup(signal),
            signal => tracing::info!("stopping after {signal}"),
        },
        _ = server.stopped() => {}
    }
    Ok(server)
}

/// Loading can take long, and it is safe to interrupt at any point.
fn exit_during_startup(signal: &str) -> ! {
    tracing::info!("stopping after {signal} during startup");
    exit(0)
}

fn exit_on_failure(error: &Error) {
    if error.kind() == ErrorKind::Removed {
        tracing::info!("{error}");
        exit(0);
    }
    logging::report_fatal(error);
    exit(1);
}
