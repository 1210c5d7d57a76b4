//! The progress of a connection and its streams, which distinguishes slow clients from stalled ones.
//!
//! hyper reveals neither a request's stream ID nor its window, so both are read from the frames. It
//! delivers requests in the order of their IDs, in the poll that decodes them. If it rejects one
//! itself, the later requests of that poll get a neighbor's ID. That affects only whether this
//! client's responses count as stalled.
//!
//! It also tells whether a request's headers are unfinished. In HTTP/1 they are if bytes have arrived
//! since the last response.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::{Response, StatusCode};
use quorate_core::limits::{SendProgress, SendWindows, Uploader};
use tonic::body::Body;

use super::frames::{Event, Scanner};
use super::half_close::keep_until_sent;
use super::remote::Remote;

/// Observes the bytes of one connection.
#[derive(Clone)]
pub(super) struct Traffic(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    uploader: Option<Uploader>,
    received: u64,
    has_input_ended: bool,
    inbound: Scanner,
    outbound: Scanner,
    windows: SendWindows,
    last_stream: u32,
    /// The streams whose requests hyper has not delivered.
    undelivered: VecDeque<u32>,
    /// The last stream whose headers hyper has certainly decoded.
    last_decoded: u32,
    /// The number of requests whose headers are complete.
    requests: u64,
    /// The unfinished HTTP/1 request bodies and responses. An upgrade never finishes.
    serving: usize,
    /// Whether the headers of an HTTP/1 request have begun.
    has_partial_head: bool,
}

/// An HTTP/1 request that is being served.
pub(super) struct Serving(Option<Traffic>);

/// One request's view of its connection. The default never shows progress.
#[derive(Clone, Default)]
pub struct Flow {
    traffic: Option<Traffic>,
    /// `None` for HTTP/1.
    stream: Option<u32>,
}

impl Traffic {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(State { inbound: Scanner::of_client(), ..State::default() })))
    }

    pub(crate) fn identify(&self, remote: &Remote) {
        let host = remote.address.map(|address| address.ip());
        self.lock().uploader = Some(Uploader { connection: remote.number, host });
    }

    /// Records an attempt to read, even if it returned nothing.
    pub(crate) fn on_read(&self, bytes: &[u8], is_http2: bool) {
        let state = &mut *self.lock();
        state.received += bytes.len() as u64;
        if !is_http2 {
            // Empty lines may precede a request.
            state.has_partial_head |=
                state.serving == 0 && bytes.iter().any(|byte| !b"\r\n".contains(byte));
            return;
        }
        // hyper reads only after it has decoded all complete frames.
        state.last_decoded = state.last_stream;
        state.inbound.scan(bytes, |stream, event| match event {
            Event::Headers if stream > state.last_stream => {
                state.requests += 1;
                state.last_stream = stream;
                state.undelivered.push_back(stream);
                state.windows.open(stream);
            }
            Event::Reset => state.windows.close(stream),
            Event::WindowUpdate(bytes) => state.windows.grant(stream, bytes),
            Event::InitialWindow(bytes) => state.windows.set_initial(bytes),
            Event::Headers | Event::Data(_) | Event::End => {}
        });
    }

    /// Returns the number of the request whose headers are unfinished, if any. `is_held` says
    /// whether bytes of headers have arrived that [`Self::on_read`] has not seen yet.
    pub(crate) fn unfinished_request(&self, is_held: bool) -> Option<u64> {
        let state = self.lock();
        (is_held || state.has_partial_head || state.inbound.is_within_headers())
            .then_some(state.requests)
    }

    /// Records that the headers of an HTTP/1 request are complete. No others begin while the result
    /// lives.
    pub(crate) fn serve_http1(&self) -> Serving {
        let mut state = self.lock();
        state.serving += 1;
        state.has_partial_head = false;
        state.requests += 1;
        Serving(Some(self.clone()))
    }

    pub(crate) fn on_end_of_input(&self) {
        self.lock().has_input_ended = true;
    }

    /// Records that the first `written` bytes of `slices` were accepted.
    pub(crate) fn on_write(&self, slices: &[IoSlice<'_>], mut written: usize, is_http2: bool) {
        let State { outbound, windows, .. } = &mut *self.lock();
        if !is_http2 {
            return windows.send(None, written);
        }
        for slice in slices {
            let bytes = &slice[..written.min(slice.len())];
            written -= bytes.len();
            outbound.scan(bytes, |stream, event| match event {
                Event::Data(bytes) => windows.send(Some(stream), bytes),
                Event::End | Event::Reset => windows.close(stream),
                Event::Headers | Event::WindowUpdate(_) | Event::InitialWindow(_) => {}
            });
        }
    }

    /// Returns the flow of the request that hyper is delivering.
    pub(crate) fn next_request(&self) -> Flow {
        Flow { traffic: Some(self.clone()), stream: self.lock().undelivered.pop_front() }
    }

    /// Forgets the requests that hyper has rejected. Call it after each poll of the connection.
    pub(crate) fn skip_rejected(&self) {
        let State { undelivered, last_decoded, .. } = &mut *self.lock();
        undelivered.retain(|stream| *stream > *last_decoded);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Serving {
    /// Lasts until the library has consumed the body. After an upgrade, no request follows.
    pub(crate) fn until_sent(mut self, response: Response<Body>) -> Response<Body> {
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            self.0 = None;
            return response;
        }
        keep_until_sent(self, response)
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        if let Some(traffic) = &self.0 {
            traffic.lock().serving -= 1;
        }
    }
}

impl Flow {
    /// Whether the client has shut down its sending side, which hyper may not know yet.
    pub(crate) fn has_input_ended(&self) -> bool {
        self.traffic.as_ref().is_some_and(|traffic| traffic.lock().has_input_ended)
    }

    /// See [`SendWindows::is_advancing`].
    pub fn is_advancing(&self, previous: &mut SendProgress) -> bool {
        let traffic = self.traffic.as_ref();
        traffic.is_some_and(|it| it.lock().windows.is_advancing(self.stream, previous))
    }

    pub(crate) fn uploader(&self) -> Option<Uploader> {
        self.traffic.as_ref()?.lock().uploader
    }

    /// Returns the bytes that the whole connection has delivered.
    pub(crate) fn received(&self) -> u64 {
        self.traffic.as_ref().map_or(0, |traffic| traffic.lock().received)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_request_does_not_shift_the_streams_of_later_polls() {
        let traffic = Traffic::new();
        let read_headers = |stream| traffic.on_read(&[0, 0, 0, 1, 4, 0, 0, 0, stream], true);
        traffic.on_read(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", true);
        read_headers(1);
        read_headers(3); // The poll ends before this is decoded.
        traffic.skip_rejected();
        read_headers(3); // Trailers.
        read_headers(5);
        assert_eq!([(); 2].map(|()| traffic.next_request().stream), [Some(3), Some(5)]);
    }
}
