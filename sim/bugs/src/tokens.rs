//! Splits Rust source into tokens, and finds functions and structs by name.
//!
//! Edits quote fragments with unbalanced brackets, which `syn` and `proc-macro2` reject.

use std::ops::Range;

/// A word, a literal or one punctuation character.
#[derive(Clone, Copy)]
pub(crate) struct Token<'a> {
    pub text: &'a str,
    /// The byte offset in the source.
    pub start: usize,
}

impl Token<'_> {
    pub(crate) fn end(&self) -> usize {
        self.start + self.text.len()
    }
}

/// The tokens of `source`, without comments and trailing commas.
pub(crate) fn tokenize(source: &str) -> Vec<Token<'_>> {
    let mut tokens: Vec<Token<'_>> = Vec::new();
    let mut rest = source.trim_ascii_start();
    while !rest.is_empty() {
        let (text, after) = rest.split_at(token_length(rest).unwrap_or(rest.len()));
        match text.as_bytes() {
            [b'/', b'/' | b'*', ..] => {}
            bytes => {
                tokens.pop_if(|last| matches!(bytes, b")" | b"]" | b"}") && last.text == ",");
                tokens.push(Token { text, start: source.len() - rest.len() });
            }
        }
        rest = after.trim_ascii_start();
    }
    tokens
}

/// The length of the first token or comment, or `None` if it extends to the end.
fn token_length(text: &str) -> Option<usize> {
    let through = |from: usize, end: &str| Some(from + text[from..].find(end)? + end.len());
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii();
    match text.as_bytes() {
        [b'/', b'/', ..] => text.find('\n'),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'\'', b'\\', _, ..] => through(3, "'"),
        [b'\'', _, b'\'', ..] => Some(3),
        bytes @ [b'"', ..] => {
            let mut at = 1;
            while *bytes.get(at)? != b'"' {
                at += if bytes[at] == b'\\' { 2 } else { 1 };
            }
            Some(at + 1)
        }
        [first, ..] if is_word(*first) => {
            let word = text.bytes().position(|byte| !is_word(byte))?;
            if matches!(&text[..word], "r" | "br")
                && let Some((hashes, _)) = text[word..].split_once('"')
                && hashes.bytes().all(|byte| byte == b'#')
            {
                return through(word + hashes.len() + 1, &format!("\"{hashes}"));
            }
            Some(word)
        }
        _ => Some(1),
    }
}

/// A function or struct, as positions in the tokens of its file.
pub(crate) struct Item {
    /// From `fn` or `struct` through the closing brace.
    pub whole: Range<usize>,
    /// The opening brace.
    pub open: usize,
}

/// Finds the items called `Type::name`, or `name` in any type or none.
pub(crate) fn find_items(tokens: &[Token<'_>], path: &str) -> Vec<Item> {
    let (owner, name) = path.split_once("::").map_or((None, path), |(a, b)| (Some(a), b));
    let is_owned = |at: usize, owner: &str| {
        let blocks = (0..at).rev().filter(|start| tokens[*start].text == "impl");
        let block = blocks.filter_map(|start| item_at(tokens, start)).find(|it| it.whole.end > at);
        block.is_some_and(|it| tokens[it.whole.start..it.open].iter().any(|it| it.text == owner))
    };
    (1..tokens.len())
        .filter(|at| tokens[*at].text == name && matches!(tokens[at - 1].text, "fn" | "struct"))
        .filter(|at| owner.is_none_or(|owner| is_owned(*at, owner)))
        .filter_map(|at| item_at(tokens, at - 1))
        .collect()
}

/// The item that begins at `start`, if it has a body in braces.
fn item_at(tokens: &[Token<'_>], start: usize) -> Option<Item> {
    let (mut depth, mut open) = (0_usize, start);
    for (at, token) in tokens.iter().enumerate().skip(start) {
        match (token.text.as_bytes(), depth) {
            (b";", 0) => return None,
            (b"{", 0) => (depth, open) = (1, at),
            (b"}", 1) => return Some(Item { whole: start..at + 1, open }),
            (b"(" | b"[" | b"{", _) => depth += 1,
            (b")" | b"]" | b"}", _) => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    None
}
