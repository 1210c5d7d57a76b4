//! Tasks and timers: madsim's in a simulation, and tokio's for a cluster on the real clock.
//!
//! Without `--cfg madsim`, a compile error would also break a user's other tests. So the same
//! interface exists then, and creating a simulation panics with advice.

use std::time::{Duration, Instant};

pub(crate) use imp::Runtime;

/// A group of tasks that are paused and killed together. On the real clock, they are never paused,
/// and stop with their tokio runtime.
#[derive(Clone)]
pub(crate) struct Node(Option<imp::Node>);

impl Node {
    pub(crate) fn new(name: &str) -> Self {
        Self(imp::Node::new(name))
    }

    pub(crate) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        match &self.0 {
            Some(node) => node.spawn(future),
            None => drop(tokio::spawn(future)),
        }
    }

    /// Spawns a task that need not be `Send`.
    pub(crate) fn spawn_local(&self, task: impl AsyncFnOnce() + Send + 'static) {
        self.0.as_ref().expect("only a simulation has processes").spawn_local(task);
    }

    pub(crate) fn set_paused(&self, paused: bool) {
        self.0.as_ref().inspect(|node| node.set_paused(paused));
    }

    pub(crate) fn kill(&self) {
        self.0.as_ref().inspect(|node| node.kill());
    }
}

/// Spawns a task on the caller's executor, so that it can poll the caller's futures.
pub(crate) fn spawn(future: impl Future<Output = ()> + Send + 'static) {
    #[cfg(madsim)]
    if tokio::runtime::Handle::try_current().is_err() {
        return drop(madsim::task::spawn(future));
    }
    tokio::spawn(future);
}

pub(crate) async fn sleep(span: Duration) {
    sleep_until(Instant::now() + span).await;
}

pub(crate) async fn sleep_until(deadline: Instant) {
    #[cfg(madsim)]
    if imp::is_simulated() {
        return madsim::time::sleep_until(deadline).await;
    }
    tokio::time::sleep_until(deadline.into()).await;
}

/// Returns the output of `future`, unless `limit` passes first.
pub(crate) async fn timeout<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = sleep(limit) => None,
    }
}

#[cfg(madsim)]
mod imp {
    use madsim::runtime::{Handle, NodeHandle};

    pub(crate) struct Runtime(madsim::runtime::Runtime);

    #[derive(Clone)]
    pub(crate) struct Node(Handle, NodeHandle);

    pub(crate) fn is_simulated() -> bool {
        madsim::time::TimeHandle::try_current().is_some()
    }

    impl Runtime {
        pub(crate) fn new(seed: u64) -> Self {
            Self(madsim::runtime::Runtime::with_seed_and_config(seed, madsim::Config::default()))
        }

        pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
            self.0.block_on(future)
        }
    }

    impl Node {
        pub(crate) fn new(name: &str) -> Option<Self> {
            let handle = is_simulated().then(Handle::current)?;
            Some(Self(handle.clone(), handle.create_node().name(name).build()))
        }

        pub(crate) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
            self.1.spawn(future);
        }

        pub(crate) fn spawn_local(&self, task: impl AsyncFnOnce() + Send + 'static) {
            // The inner task belongs to the same node.
            self.spawn(async move { drop(madsim::task::spawn_local(task())) });
        }

        pub(crate) fn set_paused(&self, paused: bool) {
            if paused { self.0.pause(self.1.id()) } else { self.0.resume(self.1.id()) }
        }

        pub(crate) fn kill(&self) {
            // madsim would drop paused tasks at once, and run their destructors under its lock.
            self.set_paused(false);
            self.0.kill(self.1.id());
        }
    }
}

#[cfg(not(madsim))]
mod imp {
    pub(crate) struct Runtime;

    #[derive(Clone)]
    pub(crate) enum Node {}

    impl Runtime {
        pub(crate) fn new(_: u64) -> Self {
            panic!(
                "this test was built without `--cfg madsim`, so it cannot simulate. Run it with\n\n    \
                 RUSTFLAGS=\"--cfg madsim\" cargo test\n\nand use madsim's tasks and timers \
                 (`madsim::task`, `madsim::time`) instead of tokio's in the code under test"
            )
        }

        pub(crate) fn block_on<T>(&self, _: impl Future<Output = T>) -> T {
            unreachable!("there is no runtime")
        }
    }

    impl Node {
        pub(crate) fn new(_: &str) -> Option<Self> {
            None
        }

        pub(crate) fn spawn(&self, _: impl Future<Output = ()> + Send + 'static) {}

        pub(crate) fn spawn_local(&self, _: impl AsyncFnOnce() + Send + 'static) {}

        pub(crate) fn set_paused(&self, _: bool) {}

        pub(crate) fn kill(&self) {}
    }
}
