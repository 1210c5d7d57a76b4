//! Runs unmodified tokio code in a simulated process.
//!
//! The process is one madsim task, which owns a tokio runtime with a paused clock. At every step of
//! simulated time, the runtime's clock catches up and its tasks run. So pausing or killing the task
//! pauses or kills all of tokio's.

use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_sim::base::keyed_rng::KeyedRng;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{self, advance};

use crate::cluster::MEMBERS;
use crate::connection::Connection;
use crate::runtime::sleep;
use crate::{ClientId, Sim, drop_order};

/// Responses and timers reach a process up to about this late.
const STEP: Duration = Duration::from_millis(5);

/// A runtime and its main future, whose destructors may spawn tasks.
struct Bridge<F>(Option<(Runtime, Pin<Box<F>>)>);

impl<F> Drop for Bridge<F> {
    fn drop(&mut self) {
        let Some((runtime, main)) = self.0.take() else { return };
        let handle = runtime.handle().clone();
        let _context = handle.enter();
        drop_order::in_order(|| {
            drop(main);
            runtime.shutdown_background();
        });
    }
}

/// Runs the main future of a process on a runtime of its own.
pub(crate) async fn run<F: Future>(sim: &Sim, client: ClientId, main: F) -> F::Output {
    let mut bridge = Bridge(None);
    let (runtime, main) = bridge.0.insert((new_runtime(sim, client), Box::pin(main)));
    loop {
        let now = time::Instant::from_std(Instant::now());
        let step = async {
            // Tasks run only at the simulated time, so no timer is early by `std::time::Instant`.
            advance(now - time::Instant::now()).await;
            tokio::select! {
                biased;
                // A paused clock ticks once all tasks wait. Those that it wakes run in the next step.
                () = time::sleep(Duration::from_nanos(1)) => None,
                output = main.as_mut() => Some(output),
            }
        };
        match runtime.block_on(step) {
            Some(output) => return output,
            None => sleep(STEP).await,
        }
    }
}

/// Seeds the runtime, and fails the test if a task ends in a poll that has panicked. tokio's
/// `unhandled_panic` would abort the process if a task's destructor woke another task.
#[cfg(tokio_unstable)]
fn instrument(builder: &mut Builder, sim: &Sim, client: ClientId) {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    let seed = KeyedRng::new(sim.seed(), "tokio").of(client.0 as u64).number();
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    let has_ended = Arc::new(AtomicBool::new(false));
    let (errors, flag, sim) = (Arc::clone(&sim.0.errors), Arc::clone(&has_ended), sim.clone());
    builder.on_before_task_poll(move |_| drop(errors.take_panic()));
    builder.on_task_terminate(move |_| flag.store(true, Relaxed));
    builder.on_after_task_poll(move |_| {
        if has_ended.swap(false, Relaxed)
            && let Some(panic) = sim.0.errors.take_panic()
        {
            sim.fail(panic);
        }
    });
}

#[cfg_attr(not(tokio_unstable), expect(unused_variables, reason = "`Test::on_tokio` panics"))]
fn new_runtime(sim: &Sim, client: ClientId) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    instrument(&mut builder, sim, client);
    builder.thread_name_fn(|| {
        panic!(
            "`spawn_blocking` cannot be simulated, because it needs a thread. `tokio::fs` and the \
             lookup of a host name such as `localhost` call it too; connect to `Channel::url`"
        )
    });
    builder.enable_all().start_paused(true).build().expect("cannot create a tokio runtime")
}

/// Serves a client's calls on a loopback port, from the current process, and returns its URL.
pub(crate) fn listen(sim: Sim, client: ClientId, member: Option<usize>) -> io::Result<String> {
    let runtime = Handle::try_current();
    let runtime = runtime.map_err(|_| io::Error::other("`Channel::url` needs `Test::on_tokio`"))?;
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let url = format!("http://{}", listener.local_addr()?);
    let (listener, urls) =
        (TcpListener::from_std(listener)?, Arc::new([(); MEMBERS].map(|()| url.clone())));
    runtime.spawn(async move {
        let rng = KeyedRng::new(sim.seed(), "connection's member").of(client.0 as u64);
        for count in 0.. {
            let (socket, _) = listener.accept().await.expect("cannot accept a connection");
            let member = member.unwrap_or(rng.of(count).below(MEMBERS as u64) as usize);
            let connection = Connection::new(sim.clone(), client, member, Arc::clone(&urls));
            tokio::spawn(async move { Arc::new(connection).serve(socket).await });
        }
    });
    Ok(url)
}
