//! Range: its answer is encoded a piece at a time, as the client reads it.
//!
//! ```text
//!   records, shared with the store --piece--> HTTP/2 --piece--> client
//! ```
//! An answer may be as large as the key space. Encoded as a whole it would take that memory once more,
//! for as long as its client does not read.
//!
//! Not here: what is found, and its encoded form (core's `Found`); ranges that are read page by page
//! (`range_stream.rs`).

use bytes::{BufMut, Bytes, BytesMut};
use http::Response;
use prost::encoding::{encode_varint, encoded_len_varint};
use quorate_core::api::etcdserverpb::ResponseHeader;
use quorate_core::router::Response as RouterResponse;
use quorate_core::store::Found;
use tonic::Status;
use tonic::body::Body;

use crate::messages::PREFIX;
use crate::serve::Member;
use crate::service::unary::{self, pieces};
use crate::service::unexpected;

/// The tag of an answer in a message of a stream: field 1, a message.
const ANSWER: u8 = 0x0a;
/// The most bytes of pairs in a piece. Small ones cost a client that reads fast more wakeups.
const PIECE: usize = 256 << 10;
/// Room for what is around the pairs: the header, and how many there are.
const FRAME: usize = 64;

/// A message with pairs, which is encoded a piece at a time.
pub struct PairsMessage {
    found: Found,
    /// None in the pages of a stream before the last one.
    header: Option<ResponseHeader>,
    /// Bytes of the encoded answer.
    answer: usize,
    /// Bytes of the whole message, which has more than the answer if it belongs to a stream.
    length: u32,
    /// The pair with which the next piece begins; none if all were encoded.
    next: Option<usize>,
}

/// The response to a range.
pub fn respond(member: &Member, response: RouterResponse) -> Result<Response<Body>, Status> {
    match response {
        RouterResponse::Range(found) => {
            let header = member.header().at(found.revision());
            let mut message = PairsMessage::new(found, header)?;
            Ok(pieces(move || message.piece()))
        }
        other => unexpected("range", &other),
    }
}

impl PairsMessage {
    /// The answer to a range.
    fn new(found: Found, header: ResponseHeader) -> Result<Self, Status> {
        let answer = found.encoded_len(Some(header));
        Self::of_length(found, Some(header), answer, answer)
    }

    /// A page of a streamed range. Only the last one has a header.
    pub fn of_stream(found: Found, header: Option<ResponseHeader>) -> Result<Self, Status> {
        let answer = found.encoded_len(header);
        let length = 1 + encoded_len_varint(answer as u64) + answer;
        Self::of_length(found, header, answer, length)
    }

    fn of_length(
        found: Found,
        header: Option<ResponseHeader>,
        answer: usize,
        length: usize,
    ) -> Result<Self, Status> {
        Ok(Self { found, header, answer, length: unary::length(length)?, next: Some(0) })
    }

    /// Encodes the next piece; none after the last one.
    pub fn piece(&mut self) -> Option<Bytes> {
        let from = self.next?;
        let mut out = BytesMut::with_capacity(PREFIX + FRAME + PIECE.min(self.length as usize));
        if from == 0 {
            out.put_u8(0);
            out.put_u32(self.length);
            if self.length as usize > self.answer {
                out.put_u8(ANSWER);
                encode_varint(self.answer as u64, &mut out);
            }
        }
        self.next = self.found.encode_part(self.header, from, PIECE, &mut out);
        Some(out.freeze())
    }
}
