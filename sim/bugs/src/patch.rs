//! Plants known bugs to test the simulator, by editing source files without changing line numbers.
//!
//! All edits are located in the original text. A switched edit becomes `if <bug is active> { new }
//! else { old }`. That only inserts text around the old code, so edits of different bugs can nest.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::ops::Range;
use std::path::Path;

use crate::catalog::{Edit, Mode};
use crate::tokens::{Item, Token, find_items, tokenize};
use crate::workspace::Files;
use crate::{CRATES, Result};

/// Where an edit applies.
struct Site<'a> {
    edit: &'a Edit,
    bytes: Range<usize>,
    is_statement: bool,
}

/// Applies all edits, or reports each one that does not match exactly once.
pub(crate) fn apply(edits: &[Edit], files: &mut Files) -> Result<()> {
    let mut counts = vec![(0, 0); edits.len()];
    let mut errors = Vec::new();
    for (file, source) in files {
        let module = module_of(file);
        let tokens = LazyCell::new(|| tokenize(source));
        let names = declared_names(source);
        let mut sites = Vec::new();
        for (edit, (items, matches)) in edits.iter().zip(&mut counts) {
            if module.strip_prefix(&edit.module).is_some_and(|rest| rest.starts_with("::"))
                && names.iter().any(|name| edit.item.ends_with(name))
            {
                for item in find_items(&tokens, &edit.item) {
                    let found = locate(edit, &tokens, &item);
                    *items += 1;
                    *matches += found.len();
                    sites.extend(found);
                }
            }
        }
        drop(tokens);
        sites.sort_by_key(|it| (it.bytes.start, !it.bytes.is_empty(), Reverse(it.bytes.end)));
        match render(source, 0..source.len(), &sites) {
            Ok(text) => *source = text,
            Err(error) => errors.push(error.to_string()),
        }
    }
    for (Edit { location, module, item, before, old, after, .. }, count) in edits.iter().zip(counts)
    {
        let code = one_line(&format!("{before}{old}{after}"));
        let reason = match count {
            (_, 1) => continue,
            (0, _) => format!("{module} has no item {item}"),
            (_, 0) => format!("{item} does not contain `{code}`"),
            (_, count) => format!("it matches {count} times in {item}; add context or a module"),
        };
        errors.push(format!("{location}: the edit no longer applies: {reason}"));
    }
    crate::report(&errors)
}

/// The words after `fn` and `struct`. This is much cheaper than tokenizing every file.
fn declared_names(source: &str) -> Vec<&str> {
    let rests = source.split("fn ").skip(1).chain(source.split("struct ").skip(1));
    rests.filter_map(|rest| rest.split(['(', '<', ' ']).next()).collect()
}

/// For example, `core::store::txn::` for `core/src/store/txn.rs`. Empty if it is not a module.
fn module_of(file: &Path) -> String {
    let module = CRATES.iter().find_map(|(name, directory)| {
        let path = file.to_str()?.strip_prefix(directory)?.strip_prefix("/src/")?;
        Some(format!("{name}::{}::", path.strip_suffix(".rs")?.replace('/', "::")))
    });
    module.unwrap_or_default()
}

fn locate<'a>(edit: &'a Edit, tokens: &[Token<'_>], item: &Item) -> Vec<Site<'a>> {
    let insertion = |at| Site { edit, bytes: at..at, is_statement: true };
    let [before, old, after] = [&edit.before, &edit.old, &edit.after].map(|code| tokenize(code));
    let pattern = [&before[..], &old, &after].concat();
    if edit.mode == Mode::AfterItem {
        return vec![insertion(tokens[item.whole.end - 1].end())];
    } else if pattern.is_empty() {
        return vec![insertion(tokens[item.open].end())];
    }
    let matches = |at: &usize| {
        let found = tokens[*at..item.whole.end].iter().take(pattern.len());
        found.map(|it| it.text).eq(pattern.iter().map(|it| it.text))
    };
    let site = |at: usize| {
        let first = at + before.len();
        let Some(last) = tokens[first..first + old.len()].last() else {
            return insertion(tokens[first].start);
        };
        let is_statement = matches!(last.text, ";" | "}")
            && tokens[..first].last().is_some_and(|it| matches!(it.text, ";" | "{" | "}"));
        Site { edit, bytes: tokens[first].start..last.end(), is_statement }
    };
    // Only an unconditional edit can change a signature.
    let start = if edit.mode == Mode::Unconditional { item.whole.start } else { item.open };
    (start..item.whole.end).filter(matches).map(site).collect()
}

/// Returns a range of the source with its sites edited. Outer sites precede those within them.
fn render(source: &str, range: Range<usize>, mut sites: &[Site<'_>]) -> Result<String> {
    let (mut text, mut at) = (String::new(), range.start);
    while let [Site { edit, bytes, is_statement }, rest @ ..] = sites {
        let inner;
        (inner, sites) = rest.split_at(rest.partition_point(|it| it.bytes.start < bytes.end));
        let is_switched = edit.mode == Mode::Switched;
        if let Some(other) = inner.iter().find(|it| !is_switched || it.bytes.end > bytes.end) {
            return Err(format!("{}: overlaps {}", edit.location, other.edit.location).into());
        }
        let old = render(source, bytes.clone(), inner)?;
        let active =
            edit.bug.map_or("false".into(), |it| format!("crate::switch::is_active({it})"));
        let new = one_line(&edit.new).replace("ACTIVE", &active);
        text += &source[at..bytes.start];
        text += &match (is_switched, is_statement) {
            (true, true) => format!("if {active} {{ {new} }} else {{ {old} }}"),
            (true, false) => format!("(if {active} {{ {new} }} else {{ {old} }})"),
            (false, _) => format!(" {new} {}", "\n".repeat(old.matches('\n').count())),
        };
        at = bytes.end;
    }
    Ok(text + &source[at..range.end])
}

/// Removes comments and line breaks.
fn one_line(code: &str) -> String {
    let lines = code.lines().filter_map(|line| Some(line[..tokenize(line).last()?.end()].trim()));
    lines.collect::<Vec<_>>().join(" ")
}
