//! Encodes a message piece by piece, for a client that reads it as fast as its values are loaded.

use std::mem;
use std::task::{Poll, ready};

use bytes::Bytes;
use quorate_core::store::{LazyMessage, PIECE_BYTES, Store, Values, ValuesRemoved};

use crate::plan::{Limit, Settings};

/// The size of a piece in plans whose other limits are tiny too.
const TINY_PIECE_BYTES: usize = 400;

#[derive(Debug)]
pub(crate) struct Body {
    unsent: LazyMessage,
    sent: Vec<u8>,
    piece_bytes: usize,
}

impl Body {
    pub(crate) fn new(unsent: LazyMessage, settings: &Settings) -> Self {
        let is_tiny = settings.inline_value_bytes == Limit::Random;
        let piece_bytes = if is_tiny { TINY_PIECE_BYTES } else { PIECE_BYTES };
        Self { sent: Vec::with_capacity(unsent.len()), unsent, piece_bytes }
    }

    /// Sends pieces until one needs a load. Returns the whole message after the last.
    pub(crate) fn send(
        &mut self,
        store: &Store,
        values: &mut Values,
    ) -> Poll<Result<Bytes, ValuesRemoved>> {
        while !self.unsent.is_empty() {
            let piece = ready!(self.unsent.next_piece(|| store, self.piece_bytes, values))?;
            self.sent.extend_from_slice(&piece);
        }
        Poll::Ready(Ok(mem::take(&mut self.sent).into()))
    }
}
