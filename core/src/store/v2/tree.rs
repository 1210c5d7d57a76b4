//! The v2 tree, stored as one ordered map of full paths.
//!
//! ```text
//!   /a            a directory
//!   /a-b          a sibling: `-` sorts before `/`
//!   /a/x          descendants of /a, which form one contiguous range
//!   /a/x/1
//! ```

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use prost::Message as _;

use super::Replaced;
use crate::api::wire::V2Node;
use crate::api::{V2Error, V2Reason};
use crate::store::rows::{Row, RowKey};

/// The root, which always exists and has no row.
const ROOT: &Node = &Node { value: None, expiration: None, modified: 0, created: 0 };

/// A key with its value, or a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Node {
    /// `None` for a directory.
    pub value: Option<String>,
    /// The expiration time, in Unix milliseconds.
    pub expiration: Option<i64>,
    /// The index of its last change.
    pub modified: u64,
    /// The index of the change that made it.
    pub created: u64,
}

/// All nodes, indexed by path and by expiration time.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Tree {
    nodes: BTreeMap<String, Node>,
    expirations: BTreeSet<(i64, String)>,
}

impl Node {
    /// Whether it is a directory.
    pub(crate) fn is_dir(&self) -> bool {
        self.value.is_none()
    }

    /// Converts the node to a message, without its children.
    pub(crate) fn message(&self, path: &str) -> V2Node {
        let Self { value, expiration, modified, created } = self.clone();
        let (path, dir, nodes) = (path.into(), self.is_dir(), Vec::new());
        V2Node { path, value, dir, expiration, modified, created, nodes }
    }

    /// Returns the node's backend row. The path is stored only in the key.
    pub(crate) fn row(&self, path: &str) -> Row {
        let value = self.message("").encode_to_vec();
        Row { key: RowKey::V2Node(path).encode(), value: Some(value.into()) }
    }
}

/// Returns the parent directory, or `None` for the root.
pub(crate) fn parent(path: &str) -> Option<&str> {
    let (parent, _) = path.rsplit_once('/').filter(|(_, name)| !name.is_empty())?;
    Some(if parent.is_empty() { "/" } else { parent })
}

/// Returns the path prefix of a directory's descendants.
pub(crate) fn prefix(dir: &str) -> String {
    if dir == "/" { dir.into() } else { format!("{dir}/") }
}

impl Tree {
    /// Looks up a node. The error's cause is the first prefix of the path that is missing or is not
    /// a directory.
    pub(crate) fn get(&self, path: &str) -> Result<&Node, V2Error> {
        if path == "/" {
            return Ok(ROOT);
        }
        let mut found = ROOT;
        let ends = path.match_indices('/').skip(1).map(|(end, _)| end).chain([path.len()]);
        let mut before = "/";
        for end in ends {
            if !found.is_dir() {
                return Err(V2Reason::NotDirectory.with_cause(before));
            }
            before = &path[..end];
            found =
                self.nodes.get(before).ok_or_else(|| V2Reason::KeyNotFound.with_cause(before))?;
        }
        Ok(found)
    }

    /// Converts a node to a message with its children, except hidden ones.
    pub(crate) fn list(&self, path: &str, node: &Node, recursive: bool) -> V2Node {
        let mut message = node.message(path);
        let dir = prefix(path);
        let mut from = dir.clone();
        while let Some((path, child)) = self.nodes.range(from..).next()
            && let Some(name) = path.strip_prefix(&dir)
        {
            from = match name.split_once('/') {
                // Skip this subdirectory: `0` is the byte after `/`.
                Some((name, _)) => format!("{dir}{name}0"),
                None => format!("{path}\0"),
            };
            if !name.contains('/') && !name.starts_with('_') {
                let shown =
                    if recursive { self.list(path, child, true) } else { child.message(path) };
                message.nodes.push(shown);
            }
        }
        message
    }

    /// Whether a directory has no children.
    pub(crate) fn is_empty(&self, dir: &str) -> bool {
        let dir = prefix(dir);
        self.nodes.range(dir.clone()..).next().is_none_or(|(path, _)| !path.starts_with(&dir))
    }

    /// Adds or replaces a node. Its parent directory must exist.
    pub(crate) fn insert(&mut self, path: &str, node: Node, replaced: &mut Replaced) {
        let row = node.row(path);
        if let Some(end) = node.expiration {
            self.expirations.insert((end, path.into()));
        }
        let before = self.nodes.insert(path.into(), node);
        if let Some(end) = before.as_ref().and_then(|before| before.expiration)
            && self.nodes[path].expiration != Some(end)
        {
            self.expirations.remove(&(end, path.into()));
        }
        replaced.push((before.map(|before| before.row(path)), Some(row)));
    }

    /// Removes a node and all its descendants.
    pub(crate) fn remove(&mut self, path: &str, replaced: &mut Replaced) {
        let dir = prefix(path);
        let inside = self.nodes.range(dir.clone()..).map(|(path, _)| path);
        let inside = inside.take_while(|path| path.starts_with(&dir)).cloned();
        let all: Vec<String> = inside.chain([path.into()]).collect();
        for path in all {
            let node = self.nodes.remove(&path).expect("the node exists");
            replaced.push((Some(node.row(&path)), None));
            if let Some(end) = node.expiration {
                self.expirations.remove(&(end, path));
            }
        }
    }

    /// Returns the earliest expiration time, and its node's path.
    pub(crate) fn next_expiration(&self) -> Option<(i64, &str)> {
        self.expirations.first().map(|(end, path)| (*end, path.as_str()))
    }

    /// Returns the rows of all nodes.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.nodes.iter().map(|(path, node)| node.row(path))
    }

    pub(super) fn audit(&self) {
        let mut expiring = 0;
        for (path, node) in &self.nodes {
            assert!(self.get(path).is_ok(), "{path} has no parent directory");
            if let Some(end) = node.expiration {
                assert!(self.expirations.contains(&(end, path.clone())), "{path} never expires");
                expiring += 1;
            }
        }
        assert_eq!(self.expirations.len(), expiring, "the number of nodes that expire");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(paths: &[&str]) -> Tree {
        let mut tree = Tree::default();
        for path in paths {
            let value = (!path.ends_with('/')).then(String::new);
            let node = Node { value, expiration: None, modified: 1, created: 1 };
            tree.insert(path.trim_end_matches('/'), node, &mut Vec::new());
        }
        tree
    }

    fn render(node: &V2Node) -> String {
        let inside: Vec<String> = node.nodes.iter().map(render).collect();
        if node.dir { format!("{}[{}]", node.path, inside.join(" ")) } else { node.path.clone() }
    }

    #[test]
    fn listing_includes_children_except_hidden_ones() {
        let paths =
            ["/a/", "/a-b", "/a/!", "/a/x/", "/a/x-y", "/a/x/1", "/a/_h/", "/a/_h/1", "/a0"];
        let tree = tree(&paths);
        let show = |path, recursive| render(&tree.list(path, tree.get(path).unwrap(), recursive));
        assert_eq!(show("/", false), "/[/a[] /a-b /a0]");
        assert_eq!(show("/", true), "/[/a[/a/! /a/x[/a/x/1] /a/x-y] /a-b /a0]");
        assert_eq!(show("/a", false), "/a[/a/! /a/x[] /a/x-y]");
        assert_eq!(show("/a/_h", false), "/a/_h[/a/_h/1]");
        assert_eq!(show("/a-b", true), "/a-b");
        assert!(!tree.is_empty("/a") && !tree.is_empty("/") && tree.is_empty("/a-b"));
    }

    #[test]
    fn lookup_error_names_the_first_invalid_prefix() {
        let tree = tree(&["/a/", "/a/x"]);
        let error = |path| tree.get(path).unwrap_err();
        assert_eq!(error("/b/c"), V2Reason::KeyNotFound.with_cause("/b"));
        assert_eq!(error("/a/y"), V2Reason::KeyNotFound.with_cause("/a/y"));
        assert_eq!(error("/a/x/y/z"), V2Reason::NotDirectory.with_cause("/a/x"));
    }
}
