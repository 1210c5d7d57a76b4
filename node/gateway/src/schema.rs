//! Message and method descriptors for the JSON gateway. `build.rs` generates the tables from the
//! `.proto` files.

use std::fmt::{self, Display, Formatter};

include!(concat!(env!("OUT_DIR"), "/schema.rs"));

/// A method of a gRPC service.
#[derive(Debug)]
pub(crate) struct Method {
    /// The full path, such as `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    /// The request type.
    pub request: &'static Message,
    /// The response type.
    pub response: &'static Message,
    /// Whether the client streams requests.
    pub takes_stream: bool,
    /// Whether the server streams responses.
    pub is_stream: bool,
}

/// A protobuf message type.
#[derive(Debug)]
pub(crate) struct Message {
    /// The fields, sorted by number.
    pub fields: &'static [Field],
}

/// A field of a message.
#[derive(Debug)]
pub(crate) struct Field {
    /// The protobuf field number.
    pub number: u32,
    /// The name in the `.proto` file, such as `range_end`. Responses use this spelling.
    pub name: &'static str,
    /// The camel-case name, such as `rangeEnd`.
    pub json_name: &'static str,
    /// The field's type.
    pub kind: Kind,
    /// Whether the field is `repeated`.
    pub is_list: bool,
    /// The `oneof` that contains the field.
    pub choice: Option<&'static str>,
}

/// The type of a field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A boolean.
    Bool,
    /// A signed 32-bit integer.
    #[allow(dead_code, reason = "no field of the API is one today")]
    Int32,
    /// A signed 64-bit integer.
    Int64,
    /// An unsigned 32-bit integer.
    Uint32,
    /// An unsigned 64-bit integer.
    Uint64,
    /// A UTF-8 string.
    String,
    /// Bytes, in base64.
    Bytes,
    /// An enum, with the names and numbers of its values.
    Enum(&'static [(&'static str, i32)]),
    /// A nested message, as an index for `Message::at`.
    Message(usize),
}

impl Method {
    /// Looks up a method by path.
    pub(crate) fn at(path: &str) -> Option<&'static Self> {
        METHODS.iter().find(|method| method.path == path)
    }
}

impl Message {
    /// Returns the message type at this index of the generated table.
    pub(crate) fn at(index: usize) -> &'static Self {
        &MESSAGES[index]
    }

    /// Looks up a field by number.
    pub(crate) fn field(&self, number: u32) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.number == number)
    }
}

/// Returns all methods, so that a test can check their paths.
#[cfg(test)]
pub(crate) fn methods() -> impl Iterator<Item = &'static Method> {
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
