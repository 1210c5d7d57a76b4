//! Transcodes a JSON request directly to protobuf, following etcd's parsing rules.
//!
//! ```text
//!   {"key":"Zm9v","rangeEnd":"Zm9w","limit":"5"}  -->  0a 03 66 6f 6f | 12 03 66 6f 70 | 18 05
//! ```
//! Field names may be in snake or camel case, numbers may be quoted, and bytes may use either
//! base64 alphabet. Unknown fields and enum names are ignored, `null` means absent, and duplicate
//! fields are errors.
//!
//! Invariant: a message is at most four times the size of its JSON, and no deeper than `serde_json`
//! allows.

use std::fmt::{self, Display, Formatter};

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine as _, alphabet};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::integer;
use crate::schema::{Field, Kind, Message};

/// The maximum number of characters of a value quoted in an error.
const SHOWN: usize = 40;

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::Indifferent);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);

/// Transcodes the single object in `text`, and appends it to `out`.
pub(crate) fn decode(
    text: &[u8],
    message: &'static Message,
    out: &mut Vec<u8>,
) -> serde_json::Result<()> {
    let mut json = serde_json::Deserializer::from_slice(text);
    Object { message, out }.deserialize(&mut json)?;
    json.end()
}

/// Transcodes a JSON object to a message.
struct Object<'a> {
    message: &'static Message,
    out: &'a mut Vec<u8>,
}

/// Resolves a field name to its index in the message.
struct FieldName(&'static Message);

/// Transcodes a field's value or one list element, and returns whether it was present.
struct Value<'a> {
    field: &'static Field,
    in_list: bool,
    out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for Object<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, text: &mut Formatter<'_>) -> fmt::Result {
        text.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let Self { message, out } = self;
        let (mut seen, mut set_oneofs) = (0_u64, Vec::new());
        while let Some(index) = map.next_key_seed(FieldName(message))? {
            let Some(index) = index else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let field = &message.fields[index];
            if seen & (1 << index) != 0 {
                return Err(Error::custom(format_args!("duplicate field \"{}\"", field.name)));
            }
            seen |= 1 << index;
            let is_given = map.next_value_seed(Value { field, in_list: false, out })?;
            if let Some(oneof) = field.choice.filter(|_| is_given) {
                if set_oneofs.contains(&oneof) {
                    let name = field.name;
                    let text =
                        format_args!("field {name}: another field of oneof {oneof} is already set");
                    return Err(Error::custom(text));
                }
                set_oneofs.push(oneof);
            }
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for FieldName {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Option<usize>, D::Error> {
        json.deserialize_identifier(self)
    }
}

impl Visitor<'_> for FieldName {
    type Value = Option<usize>;

    fn expecting(&self, text: &mut Formatter<'_>) -> fmt::Result {
        text.write_str("the name of a field")
    }

    fn visit_str<E>(self, name: &str) -> Result<Option<usize>, E> {
        Ok(self.0.fields.iter().position(|field| field.json_name == name || field.name == name))
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<bool, D::Error> {
        match self.kind() {
            // `serde_json` would round a number with a fraction or an exponent to an `f64`.
            Some(Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Enum(_)) => {
                self.raw_integer(<&RawValue>::deserialize(json)?.get())
            }
            Some(Kind::Bool | Kind::String | Kind::Bytes | Kind::Message(_)) | None => {
                json.deserialize_any(self)
            }
        }
    }
}

impl Value<'_> {
    fn invalid<E: Error>(&self, value: impl Display) -> E {
        let Field { name, kind, is_list, .. } = self.field;
        let list = if *is_list && !self.in_list { "a list of " } else { "" };
        E::custom(format_args!("invalid value for field {name}, which is {list}{kind}: {value}"))
    }

    /// Returns the field's type, or `None` where a list is required.
    fn kind(&self) -> Option<Kind> {
        (self.field.is_list == self.in_list).then_some(self.field.kind)
    }

    /// Encodes an integer or enum field from the JSON text of its value.
    fn raw_integer<E: Error>(self, json: &str) -> Result<bool, E> {
        match json.as_bytes() {
            b"null" => self.visit_unit(),
            [b'[', ..] => Err(self.invalid("a list")),
            [b'{', ..] => Err(self.invalid("an object")),
            [b'"', ..] => match serde_json::from_str::<String>(json) {
                Ok(text) => self.visit_str(&text),
                Err(_) => Err(self.invalid("invalid Unicode")),
            },
            _ => {
                let shown = format!("{json:.SHOWN$}{}", if json.len() > SHOWN { ".." } else { "" });
                let number = integer::parse(json).ok_or_else(|| self.invalid(&shown))?;
                self.number(number, shown)
            }
        }
    }

    fn number<E: Error>(self, number: i128, shown: impl Display) -> Result<bool, E> {
        // As in `prost`, 32-bit integers are sign-extended to 64 bits.
        let encoded = match self.kind() {
            Some(Kind::Int32 | Kind::Enum(_)) => {
                i32::try_from(number).ok().map(|number| i64::from(number) as u64)
            }
            Some(Kind::Int64) => i64::try_from(number).ok().map(|number| number as u64),
            Some(Kind::Uint32) => u32::try_from(number).ok().map(u64::from),
            Some(Kind::Uint64) => u64::try_from(number).ok(),
            Some(Kind::Bool | Kind::String | Kind::Bytes | Kind::Message(_)) | None => None,
        };
        let encoded = encoded.ok_or_else(|| self.invalid(shown))?;
        self.varint(encoded);
        Ok(true)
    }

    fn varint(self, number: u64) {
        encode_key(self.field.number, WireType::Varint, self.out);
        encode_varint(number, self.out);
    }

    fn delimited(self, bytes: &[u8]) {
        encode_key(self.field.number, WireType::LengthDelimited, self.out);
        encode_varint(bytes.len() as u64, self.out);
        self.out.extend_from_slice(bytes);
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = bool;

    fn expecting(&self, text: &mut Formatter<'_>) -> fmt::Result {
        write!(text, "{} for field {}", self.field.kind, self.field.name)
    }

    fn visit_unit<E: Error>(self) -> Result<bool, E> {
        if self.in_list { Err(self.invalid("null")) } else { Ok(false) }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        if self.kind() != Some(Kind::Bool) {
            return Err(self.invalid(value));
        }
        self.varint(value.into());
        Ok(true)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<bool, E> {
        Err(self.invalid(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<bool, E> {
        Err(self.invalid(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<bool, E> {
        Err(self.invalid(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<bool, E> {
        match self.kind() {
            Some(Kind::String) => self.delimited(text.as_bytes()),
            Some(Kind::Bytes) => match decode_base64(text) {
                Some(bytes) => self.delimited(&bytes),
                None => return Err(self.invalid(Quoted(text))),
            },
            Some(Kind::Enum(values)) => {
                let Some((_, number)) = values.iter().find(|(name, _)| *name == text) else {
                    return Ok(false);
                };
                return self.number((*number).into(), text);
            }
            Some(Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64) => {
                return match integer::parse(text) {
                    Some(number) => self.number(number, Quoted(text)),
                    None => Err(self.invalid(Quoted(text))),
                };
            }
            Some(Kind::Bool | Kind::Message(_)) | None => return Err(self.invalid(Quoted(text))),
        }
        Ok(true)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<bool, A::Error> {
        let Self { field, in_list, out } = self;
        if in_list || !field.is_list {
            return Err(Value { field, in_list, out }.invalid("a list"));
        }
        while list.next_element_seed(Value { field, in_list: true, out: &mut *out })?.is_some() {}
        Ok(true)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<bool, A::Error> {
        let Some(Kind::Message(index)) = self.kind() else { return Err(self.invalid("an object")) };
        encode_key(self.field.number, WireType::LengthDelimited, self.out);
        let begin = self.out.len();
        Object { message: Message::at(index), out: &mut *self.out }.visit_map(map)?;
        let length = (self.out.len() - begin) as u64;
        let mut prefix = Vec::with_capacity(encoded_len_varint(length));
        encode_varint(length, &mut prefix);
        self.out.splice(begin..begin, prefix);
        Ok(true)
    }
}

/// Quotes and truncates a string for an error message.
struct Quoted<'a>(&'a str);

impl Display for Quoted<'_> {
    fn fmt(&self, text: &mut Formatter<'_>) -> fmt::Result {
        let shown: String = self.0.chars().take(SHOWN).collect();
        write!(text, "{shown:?}{}", if shown.len() < self.0.len() { ".." } else { "" })
    }
}

/// Decodes base64 in either alphabet. Line breaks are allowed, and padding must be complete or
/// absent.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    if text.contains(['\n', '\r']) {
        return decode_base64(&text.replace(['\n', '\r'], ""));
    }
    if !text.len().is_multiple_of(4) && text.ends_with('=') {
        return None;
    }
    let engine = if text.contains(['-', '_']) { URL_SAFE } else { STANDARD };
    engine.decode(text).ok()
}
