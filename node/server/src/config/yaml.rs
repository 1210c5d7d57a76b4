//! Parses the documents of a YAML file into trees, with the line of each key.
//!
//! Aliases and merge keys (`<<`) are expanded.

use std::collections::HashMap;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, StrInput};

/// The maximum nesting of lists and mappings.
const MAX_DEPTH: usize = 32;
/// The approximate size limit of a document after expanding aliases.
const MAX_BYTES: usize = 4 << 20;

/// A YAML value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Node {
    /// A scalar. Null is the empty string.
    Text(String),
    List(Vec<Node>),
    /// Keys with their lines and values, in order.
    Map(Vec<(String, usize, Node)>),
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    /// The node and expanded size of each anchor.
    anchors: HashMap<usize, (Node, usize)>,
    size: usize,
}

/// Returns each nonempty document and its starting line. Stop at the first error.
pub(crate) fn documents(text: &str) -> impl Iterator<Item = Result<(Node, usize), String>> {
    let mut reader =
        Reader { parser: Parser::new_from_str(text), anchors: HashMap::new(), size: 0 };
    std::iter::from_fn(move || reader.next_document().transpose())
}

impl<'a> Reader<'a> {
    fn next_document(&mut self) -> Result<Option<(Node, usize)>, String> {
        loop {
            match self.next()? {
                (Event::StreamEnd, _) => return Ok(None),
                (
                    Event::Nothing
                    | Event::StreamStart
                    | Event::DocumentStart(_)
                    | Event::DocumentEnd,
                    _,
                ) => {}
                (event, line) => match self.node(event, line, 0)? {
                    Some(Node::Text(text)) if text.is_empty() => {}
                    node => return Ok(node.map(|node| (node, line))),
                },
            }
        }
    }

    fn next(&mut self) -> Result<(Event<'a>, usize), String> {
        let next = self.parser.next().transpose().map_err(|error| explain(&error))?;
        Ok(next.map_or((Event::StreamEnd, 0), |(event, span)| (event, span.start.line())))
    }

    /// Reads the next child node and its line, or `None` at the end of the parent.
    fn next_child(&mut self, depth: usize) -> Result<Option<(Node, usize)>, String> {
        let (event, line) = self.next()?;
        Ok(self.node(event, line, depth + 1)?.map(|node| (node, line)))
    }

    /// Reads the node that starts with `event`. Returns `None` for an end event.
    fn node(
        &mut self,
        event: Event<'a>,
        line: usize,
        depth: usize,
    ) -> Result<Option<Node>, String> {
        if depth > MAX_DEPTH || self.size > MAX_BYTES {
            return Err(format!("line {line}: the document is nested too deeply, or too large"));
        }
        let before = self.size;
        self.size += size_of::<Node>();
        let (node, anchor) = match event {
            Event::Scalar(text, style, anchor, _) => {
                self.size += text.len();
                (Node::Text(value_of(&text, style)), anchor)
            }
            Event::SequenceStart(anchor, _) => {
                let items = std::iter::from_fn(|| self.next_child(depth).transpose());
                (Node::List(items.map(|item| Ok(item?.0)).collect::<Result<_, String>>()?), anchor)
            }
            Event::MappingStart(anchor, _) => (self.mapping(depth)?, anchor),
            Event::Alias(anchor) => {
                let named = self.anchors.get(&anchor);
                let (node, size) = named
                    .ok_or(format!("line {line}: an alias refers to a node that contains it"))?;
                self.size += size;
                return Ok(Some(node.clone()));
            }
            _ => return Ok(None),
        };
        // The parser counts anchors from 1.
        if anchor > 0 {
            self.anchors.insert(anchor, (node.clone(), self.size - before));
        }
        Ok(Some(node))
    }

    fn mapping(&mut self, depth: usize) -> Result<Node, String> {
        let (mut own, mut merged) = (Vec::new(), Vec::new());
        while let Some((key, line)) = self.next_child(depth)? {
            let (Node::Text(key), Some((value, _))) = (key, self.next_child(depth)?) else {
                return Err(format!(
                    "line {line}: expected a mapping entry of the form key: value"
                ));
            };
            match value {
                Node::List(maps) if key == "<<" => {
                    merged.extend(maps.into_iter().map(|map| (map, line)));
                }
                map if key == "<<" => merged.push((map, line)),
                value => own.push((key, line, value)),
            }
        }
        for (map, line) in merged {
            let Node::Map(mut keys) = map else {
                return Err(format!("line {line}: << must be a mapping or a list of mappings"));
            };
            keys.retain(|(key, ..)| own.iter().all(|(other, ..)| other != key));
            own.append(&mut keys);
        }
        Ok(Node::Map(own))
    }
}

fn value_of(value: &str, style: ScalarStyle) -> String {
    let is_null = style == ScalarStyle::Plain && matches!(value, "~" | "null" | "Null" | "NULL");
    if is_null { String::new() } else { value.trim().to_owned() }
}

fn explain(error: &ScanError) -> String {
    format!(
        "line {}: invalid YAML: {}. Check that the keys of each section have the same \
         indentation and that comments begin with #",
        error.marker().line(),
        error.info()
    )
}

/// Parses an integer in any YAML notation: `8_000`, `0x1f`, or `8e+09` as Helm writes it.
pub(crate) fn integer(text: &str) -> Option<i128> {
    let plain = text.replace('_', "");
    if let Some(digits) = plain.strip_prefix("0x") {
        return i128::from_str_radix(digits, 16).ok();
    }
    let float = plain.parse::<f64>().ok().filter(|float| float.fract() == 0.0);
    plain.parse().ok().or(float.map(|float| float as i128))
}
