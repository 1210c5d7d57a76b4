//! Transcodes protobuf responses to JSON incrementally.
//!
//! ```text
//!   flag, length | header | kv | kv | k      pieces of a gRPC response, of any size
//!                  {"header":{..},"kvs":[{"key":"Zm9v",..},{..}
//! ```
//! A range response can be as large as the keyspace, so no message is materialized. Each field is
//! written as it arrives, and `bytes` fields are written in parts.
//!
//! The format matches etcd's gateway: `.proto` field names, quoted 64-bit integers, base64 bytes,
//! enums by name, and no default values.
//!
//! The input must come from this server: every field is in the schema, and the elements of a
//! repeated field are adjacent.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes, BytesMut};
use prost::encoding::decode_varint;

use crate::PREFIX;
use crate::schema::{Field, Kind, Message, Method};

/// The length-delimited wire type.
const DELIMITED: u64 = 2;

/// The bytes converted to base64 at once. A multiple of three avoids padding inside a value.
const BASE64_CHUNK: usize = 3 << 13;

/// Writes the responses of one call.
pub(crate) struct Encoder {
    method: &'static Method,
    /// Input that has not been transcoded yet.
    input: Bytes,
    /// The offset in the current top-level message.
    at: usize,
    /// The stack of unfinished messages, outermost first.
    open: Vec<OpenMessage>,
    /// The remaining length of a partly written `bytes` field.
    pending_bytes: Option<usize>,
}

/// A partly written message.
struct OpenMessage {
    message: &'static Message,
    /// Its end offset in the top-level message.
    end: usize,
    /// The last field written.
    last: Option<&'static Field>,
}

impl Encoder {
    pub(crate) fn new(method: &'static Method) -> Self {
        Self { method, input: Bytes::new(), at: 0, open: Vec::new(), pending_bytes: None }
    }

    /// Whether all input is written and no message is unfinished.
    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty() && self.input.is_empty()
    }

    /// Appends input.
    pub(crate) fn push(&mut self, bytes: Bytes) {
        if self.input.is_empty() {
            self.input = bytes;
            return;
        }
        let mut joined = BytesMut::with_capacity(self.input.len() + bytes.len());
        joined.extend_from_slice(&self.input);
        joined.extend_from_slice(&bytes);
        self.input = joined.freeze();
    }

    /// Transcodes input until `out` reaches the limit or a stream message ends. Some clients treat
    /// each body chunk as one message.
    pub(crate) fn write(&mut self, limit: usize, out: &mut Vec<u8>) {
        while out.len() < limit && self.step(out).is_some() {
            if self.method.is_stream && self.open.is_empty() {
                return;
            }
        }
    }

    /// Writes the next field, or the start or end of a message. Returns `None` if more input is
    /// needed.
    fn step(&mut self, out: &mut Vec<u8>) -> Option<()> {
        if let Some(remaining) = self.pending_bytes {
            return self.continue_bytes(remaining, out);
        }
        let Some(open) = self.open.last_mut() else { return self.begin(out) };
        if self.at == open.end {
            self.end(out);
            return Some(());
        }
        let mut rest = &self.input[..];
        let key = decode_varint(&mut rest).ok()?;
        let number = u32::try_from(key >> 3).ok();
        let field = number
            .and_then(|number| open.message.field(number))
            .expect("the field is in the schema");
        // Either an integer value or a length.
        let number = decode_varint(&mut rest).ok()?;
        let length = usize::try_from(number).unwrap_or(usize::MAX);
        let inner = if let Kind::Message(index) = field.kind {
            open.write_key(field, out);
            out.push(b'{');
            Some(Message::at(index))
        } else if field.kind == Kind::Bytes {
            open.write_key(field, out).push(b'"');
            self.pending_bytes = Some(length);
            None
        } else if key & 7 == DELIMITED {
            let mut value = rest.get(..length)?;
            match field.kind {
                Kind::String => write_text(open.write_key(field, out), value),
                // A packed repeated field.
                kind => {
                    while !value.is_empty() {
                        let number =
                            decode_varint(&mut value).expect("packed varints are complete");
                        write_number(open.write_key(field, out), kind, number);
                    }
                }
            }
            rest = &rest[length..];
            None
        } else {
            write_number(open.write_key(field, out), field.kind, number);
            None
        };
        let used = self.input.len() - rest.len();
        self.input.advance(used);
        self.at += used;
        if let Some(message) = inner {
            self.open.push(OpenMessage { message, end: self.at + length, last: None });
        }
        Some(())
    }

    /// Continues a base64 value.
    fn continue_bytes(&mut self, remaining: usize, out: &mut Vec<u8>) -> Option<()> {
        let count = remaining.min(BASE64_CHUNK).min(self.input.len());
        let count = if count < remaining { count - count % 3 } else { count };
        if count == 0 && remaining > 0 {
            return None;
        }
        write_bytes(out, &self.input.split_to(count));
        self.at += count;
        self.pending_bytes = (count < remaining).then(|| remaining - count);
        if self.pending_bytes.is_none() {
            out.push(b'"');
        }
        Some(())
    }

    fn begin(&mut self, out: &mut Vec<u8>) -> Option<()> {
        let [_, length @ ..] = *self.input.first_chunk::<PREFIX>()?;
        self.input.advance(PREFIX);
        self.at = 0;
        let end = u32::from_be_bytes(length) as usize;
        out.extend_from_slice(if self.method.is_stream { b"{\"result\":{" } else { b"{" });
        self.open.push(OpenMessage { message: self.method.response, end, last: None });
        Some(())
    }

    fn end(&mut self, out: &mut Vec<u8>) {
        let ended = self.open.pop();
        if ended.and_then(|open| open.last).is_some_and(|field| field.is_list) {
            out.push(b']');
        }
        out.push(b'}');
        if self.open.is_empty() && self.method.is_stream {
            out.extend_from_slice(b"}\n");
        }
    }
}

impl OpenMessage {
    /// Writes the separator and field name that precede the next value.
    fn write_key<'a>(&mut self, field: &'static Field, out: &'a mut Vec<u8>) -> &'a mut Vec<u8> {
        match self.last.replace(field) {
            Some(last) if last.number == field.number && field.is_list => {
                out.push(b',');
                return out;
            }
            Some(last) => out.extend_from_slice(if last.is_list { b"]," } else { b"," }),
            None => {}
        }
        out.push(b'"');
        out.extend_from_slice(field.name.as_bytes());
        out.extend_from_slice(if field.is_list { b"\":[" } else { b"\":" });
        out
    }
}

fn write_number(out: &mut Vec<u8>, kind: Kind, number: u64) {
    // 32-bit integers are sign-extended to 64 bits.
    let (signed, short) = (number as i64, number as i32);
    // Writing to memory does not fail.
    let _ = match kind {
        Kind::Bool => write!(out, "{}", number != 0),
        Kind::Int64 => write!(out, "\"{signed}\""),
        Kind::Uint64 => write!(out, "\"{number}\""),
        Kind::Enum(values) => match values.iter().find(|(_, value)| *value == short) {
            Some((name, _)) => write!(out, "\"{name}\""),
            None => write!(out, "{short}"),
        },
        Kind::Int32 => write!(out, "{short}"),
        Kind::Uint32 => write!(out, "{number}"),
        Kind::String | Kind::Bytes | Kind::Message(_) => unreachable!("not a varint type"),
    };
}

fn write_text(out: &mut Vec<u8>, text: &[u8]) {
    let text = std::str::from_utf8(text).expect("strings are UTF-8");
    serde_json::to_writer(out, text).expect("writing to memory does not fail");
}

fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let begin = out.len();
    out.resize(begin + bytes.len().div_ceil(3) * 4, 0);
    let written = STANDARD.encode_slice(bytes, &mut out[begin..]);
    assert_eq!(written, Ok(out.len() - begin), "base64 has four characters for three bytes");
}
