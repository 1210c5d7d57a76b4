//! What the JSON gateway knows of messages and methods: tables that `build.rs` writes from the `.proto`
//! files.
//!
//! Not here: under which paths there are methods (`node/server/src/http/gateway/paths.rs`).

use std::fmt::{self, Display, Formatter};

include!(concat!(env!("OUT_DIR"), "/schema.rs"));

/// A method of a gRPC service.
#[derive(Debug)]
pub struct Method {
    /// With that of its service: `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    /// What it takes.
    pub request: &'static Message,
    /// What it answers.
    pub response: &'static Message,
    /// Whether it takes several messages.
    pub takes_stream: bool,
    /// Whether it answers with several.
    pub is_stream: bool,
}

/// A message.
#[derive(Debug)]
pub struct Message {
    /// In the order of their numbers.
    pub fields: &'static [Field],
}

/// A field of a message.
#[derive(Debug)]
pub struct Field {
    /// Which it is in the encoded message.
    pub number: u32,
    /// As the `.proto` file has it: `range_end`. Answers have this one.
    pub name: &'static str,
    /// The other spelling: `rangeEnd`.
    pub json_name: &'static str,
    /// What it holds.
    pub kind: Kind,
    /// Whether it holds several.
    pub is_list: bool,
    /// The group of fields of which a message has one at most.
    pub choice: Option<&'static str>,
}

/// What a field holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Yes or no.
    Bool,
    /// A number.
    #[allow(dead_code, reason = "no field of the API is one today")]
    Int32,
    /// A number.
    Int64,
    /// A number.
    Uint32,
    /// A number.
    Uint64,
    /// Text.
    String,
    /// Bytes, in base64.
    Bytes,
    /// One of these names, each with its number.
    Enum(&'static [(&'static str, i32)]),
    /// A message, by its place.
    Message(usize),
}

impl Method {
    /// The method with this path.
    pub fn at(path: &str) -> Option<&'static Self> {
        METHODS.iter().find(|method| method.path == path)
    }
}

impl Message {
    /// The message at this place.
    pub fn at(place: usize) -> &'static Self {
        &MESSAGES[place]
    }

    /// The field of this number.
    pub fn field(&self, number: u32) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.number == number)
    }
}

/// All methods, for the test of their paths.
pub fn methods() -> impl Iterator<Item = &'static Method> {
    METHODS.iter()
}

impl Display for Kind {
    fn fmt(&self, text: &mut Formatter<'_>) -> fmt::Result {
        text.write_str(match self {
            Self::Bool => "true or false",
            Self::Int32 | Self::Int64 => "an integer",
            Self::Uint32 | Self::Uint64 => "a non-negative integer",
            Self::String => "text",
            Self::Bytes => "bytes in base64",
            Self::Enum(_) => "a name or a number",
            Self::Message(_) => "an object",
        })
    }
}
