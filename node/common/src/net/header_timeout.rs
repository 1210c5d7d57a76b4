//! Closes a connection whose request headers stay unfinished, as etcd does.
//!
//! hyper's own timeout would also close idle connections, and could drop the request of a client
//! that polls at the same interval.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

const TIMEOUT: Duration = Duration::from_mins(5);

pub(super) struct HeaderTimeout {
    pub limit: Duration,
    /// The number of the request whose headers are awaited, and their deadline.
    timer: Option<(u64, Pin<Box<Sleep>>)>,
}

impl HeaderTimeout {
    pub(crate) fn new() -> Self {
        Self { limit: TIMEOUT, timer: None }
    }

    /// Call it whenever a read is pending, with the request whose headers have begun, if any.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        request: Option<u64>,
    ) -> Poll<io::Error> {
        self.timer.take_if(|(awaited, _)| Some(*awaited) != request);
        let Some(request) = request else { return Poll::Pending };
        let (_, timer) = self.timer.get_or_insert_with(|| (request, Box::pin(sleep(self.limit))));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, "the request headers are unfinished"))
    }
}
