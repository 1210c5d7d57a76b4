//! Splits the input lines of `txn` and `watch --interactive` into words.
//!
//! ```text
//! put key "a \"b\"\n" 'c d'     ->   put | key | a "b"<newline> | c d
//! ```
//!
//! Double quotes support Go's escape sequences, and single quotes support none. A quote is special
//! only at the start of a word. An unclosed quote is dropped.
//!
//! Difference from etcd: etcdctl splits single-quoted words at the wrong position.

use std::io::BufRead;

use encoding_rs::{Encoding, UTF_8};
use quorate_client::failure::{Exit, Failure};
use quorate_common::go;

/// Reads one line, without its newline. An unterminated line is treated as EOF.
///
/// A line is not decoded, because its keys and values are raw bytes.
pub(crate) fn read(input: &mut impl BufRead) -> Result<Vec<u8>, String> {
    let mut line = Vec::new();
    input.read_until(b'\n', &mut line).map_err(|error| error.to_string())?;
    match Encoding::for_bom(&line) {
        Some((encoding, length)) if encoding == UTF_8 => drop(line.drain(..length)),
        Some(_) => return Err("the input is UTF-16: save it as UTF-8".to_owned()),
        None => {}
    }
    match line.pop() {
        Some(b'\n') => Ok(line),
        Some(_) | None => Err("EOF".to_owned()),
    }
}

/// Splits a line into words.
pub(crate) fn words(line: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
    let mut words = Vec::new();
    let mut rest = line;
    while let Some((first, tail)) = rest.split_first() {
        let closed = match first {
            b'"' => closing_double(tail),
            b'\'' => tail.iter().position(|byte| *byte == b'\''),
            _ => None,
        };
        rest = match (first, closed) {
            (b'"', Some(length)) => {
                let (quoted, tail) = rest.split_at(length + 2);
                let bad = || format!("invalid syntax: {}", String::from_utf8_lossy(line));
                let word = go::unquote(quoted).ok_or_else(|| Failure::new(Exit::Input, bad()))?;
                words.push(word.0);
                tail
            }
            (_, Some(length)) => {
                words.push(tail[..length].to_vec());
                &tail[length + 1..]
            }
            (b'"' | b'\'', None) => tail,
            (first, None) if first.is_ascii_whitespace() => tail,
            (_, None) => {
                let length = rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len());
                words.push(rest[..length].to_vec());
                &rest[length..]
            }
        };
    }
    Ok(words)
}

/// Returns the index of the first unescaped double quote.
fn closing_double(text: &[u8]) -> Option<usize> {
    let mut index = 0;
    loop {
        match text.get(index)? {
            b'"' => return Some(index),
            b'\\' => index += 2,
            _ => index += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_hold_words_together_where_a_word_begins() {
        let table: [(&str, &[&str]); 8] = [
            ("get a", &["get", "a"]),
            ("\tput  k \"a \\\"b\\\"\\n\" 'c \\d' ", &["put", "k", "a \"b\"\n", "c \\d"]),
            ("get \"a\"\"b\"c", &["get", "a", "b", "c"]),
            ("get a\"b c\"", &["get", "a\"b", "c\""]),
            ("get \"a", &["get", "a"]),
            ("get 'a", &["get", "a"]),
            ("get x' y'", &["get", "x'", "y'"]),
            ("get \"\" ''", &["get", "", ""]),
        ];
        for (line, expected) in table {
            let words = words(line.as_bytes()).unwrap();
            let words: Vec<_> = words.iter().map(|word| String::from_utf8_lossy(word)).collect();
            assert_eq!(words, expected, "{line}");
        }
        let failure = words(b"get \"\\q\"").unwrap_err();
        assert_eq!(failure, Failure::new(Exit::Input, "invalid syntax: get \"\\q\""));
    }

    #[test]
    fn read_skips_the_byte_order_mark_of_utf8_and_rejects_utf16() {
        assert_eq!(read(&mut "\u{feff}one\n".as_bytes()), Ok(b"one".to_vec()));
        for mut input in [&b"\xff\xfeg\0\n\0"[..], b"\xfe\xff\0g\0\n"] {
            assert!(read(&mut input).unwrap_err().contains("UTF-16"));
        }
    }

    #[test]
    fn read_keeps_raw_bytes_and_requires_newline() {
        let mut input = &b"one \xff\xfe\n\ntwo"[..];
        assert_eq!(read(&mut input), Ok(b"one \xff\xfe".to_vec()));
        assert_eq!(read(&mut input), Ok(Vec::new()));
        assert_eq!(read(&mut input), Err("EOF".to_owned()));
    }
}
