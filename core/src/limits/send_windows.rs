//! Distinguishes a response that waits its turn on a connection from one that its client blocks.
//!
//! Neither sends anything. But the first has an open flow-control window (RFC 9113 §5.2), on a
//! connection that delivers the data of other streams.

use alloc::collections::BTreeMap;
use core::mem;

/// The initial window of a stream, unless the client sets another.
const DEFAULT_WINDOW: u32 = 65_535;

/// The windows that a client has granted to the streams of one connection.
#[derive(Debug, Default)]
pub struct SendWindows {
    initial: Option<u32>,
    streams: BTreeMap<u32, Stream>,
    sent: u64,
}

#[derive(Debug, Default)]
struct Stream {
    /// The sum of its window updates.
    granted: u64,
    sent: u64,
}

/// The bytes that a stream and its connection had sent at the previous check.
#[derive(Debug, Default)]
pub struct SendProgress {
    stream: u64,
    connection: u64,
}

impl SendWindows {
    /// Starts tracking a stream.
    pub fn open(&mut self, stream: u32) {
        self.streams.insert(stream, Stream::default());
    }

    /// Forgets a stream that is complete or was reset.
    pub fn close(&mut self, stream: u32) {
        self.streams.remove(&stream);
    }

    /// Changes the initial window, which also applies to open streams.
    pub fn set_initial(&mut self, bytes: u32) {
        self.initial = Some(bytes);
    }

    /// Records a window update.
    pub fn grant(&mut self, stream: u32, bytes: u32) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.granted = stream.granted.saturating_add(bytes.into());
        }
    }

    /// Records response data that the connection has accepted. HTTP/1 has no streams.
    pub fn send(&mut self, stream: Option<u32>, bytes: usize) {
        self.sent += bytes as u64;
        if let Some(stream) = stream.and_then(|id| self.streams.get_mut(&id)) {
            stream.sent += bytes as u64;
        }
    }

    /// Whether a response has sent data since the previous check, or has only waited its turn.
    pub fn is_advancing(&self, stream: Option<u32>, previous: &mut SendProgress) -> bool {
        let has_connection_sent = mem::replace(&mut previous.connection, self.sent) < self.sent;
        let Some(id) = stream else { return has_connection_sent };
        self.streams.get(&id).is_some_and(|&Stream { granted, sent }| {
            let window = granted.saturating_add(self.initial.unwrap_or(DEFAULT_WINDOW).into());
            mem::replace(&mut previous.stream, sent) < sent
                || (sent < window && has_connection_sent)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiting_stream_advances_only_with_an_open_window_on_a_progressing_connection() {
        let (mut windows, mut previous) = (SendWindows::default(), SendProgress::default());
        windows.open(1);
        let mut check = |change: fn(&mut SendWindows), sent_by_others| {
            change(&mut windows);
            windows.send(Some(3), sent_by_others);
            windows.is_advancing(Some(1), &mut previous)
        };
        assert!(check(|_| {}, 1));
        assert!(!check(|_| {}, 0));
        assert!(check(|it| it.send(Some(1), 65_535), 0));
        assert!(!check(|_| {}, 1));
        assert!(check(|it| it.grant(1, 10), 1));
        assert!(!check(|it| it.set_initial(100), 1));
        assert!(check(|it| it.set_initial(1 << 20), 1));
        assert!(!check(|it| it.close(1), 1));
    }
}
