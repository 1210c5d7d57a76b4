//! A naive model of etcd 3.4's v2 keys: one map of all paths, with a copy for every index.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_core::api::V2Reason;
use quorate_core::api::wire::v2_change::Change;
use quorate_core::api::wire::{V2Action, V2Change, V2Delete, V2Event, V2Node, V2Put};
use quorate_core::store::V2Limits;

/// All keys and directories but the root, by path.
type Keys = BTreeMap<String, V2Node>;

/// The event of each change, and the keys after it, by its index.
#[derive(Debug, Default)]
pub(crate) struct Model {
    events: BTreeMap<u64, (V2Event, Keys)>,
    /// The last index before and after each entry that changed something, by the latter.
    entries: BTreeMap<u64, u64>,
}

/// The result of resolving a path.
enum Found<'a> {
    Root,
    Node(&'a V2Node),
    Missing,
    /// An ancestor is a key rather than a directory.
    UnderKey,
}

impl Model {
    /// The index of the last change.
    pub(crate) fn index(&self) -> u64 {
        self.events.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Returns two indexes, as of event `last`: events before the first may have been dropped, and
    /// events before the second must have been. The history is trimmed by the next change, even one
    /// without effect.
    pub(crate) fn cleared(&self, last: u64, limits: V2Limits) -> (u64, u64) {
        let before = self.entries.get(&last).map_or(0, |before| *before);
        (self.first_kept(last, limits), self.first_kept(before, limits))
    }

    /// Returns the oldest event up to `last` that is within the limits. The newest is always
    /// retained.
    fn first_kept(&self, last: u64, limits: V2Limits) -> u64 {
        let (mut first, mut events, mut bytes) = (last, 0, 0);
        for (index, (event, _)) in self.events.range(..=last).rev() {
            (events, bytes) = (events + 1, bytes + event.encoded_len());
            if events > 1 && (events > limits.events || bytes > limits.bytes) {
                break;
            }
            first = *index;
        }
        first
    }

    /// Returns the first event in `since..=until` that matches a wait on `path`. This includes the
    /// removal of an ancestor directory.
    pub(crate) fn first_match(
        &self,
        path: &str,
        recursive: bool,
        since: u64,
        until: u64,
    ) -> Option<&V2Event> {
        let dir = format!("{}/", path.trim_end_matches('/'));
        let is_match = |event: &V2Event| {
            let Some(node) = event.node.as_ref().filter(|_| !event.silent) else { return false };
            let is_gone = matches!(event.action(), V2Action::V2Delete | V2Action::V2Expire);
            let rest = node.path.strip_prefix(&dir).filter(|_| recursive);
            node.path == path
                || rest.is_some_and(|rest| !rest.split('/').any(|name| name.starts_with('_')))
                || (is_gone && node.dir && dir.starts_with(&format!("{}/", node.path)))
        };
        let events = self.events.range(since..=until.max(since)).map(|(_, (event, _))| event);
        events.take_while(|event| index(event) <= until).find(|event| is_match(event))
    }

    /// The keys at an index.
    fn at(&self, index: u64) -> Keys {
        self.events
            .range(..=index)
            .next_back()
            .map(|(_, (_, keys))| keys.clone())
            .unwrap_or_default()
    }

    /// Applies a change. Returns its event, or `None` for an expiry.
    pub(crate) fn apply(&mut self, change: &V2Change) -> Result<Option<V2Event>, V2Reason> {
        let last = self.index();
        let outcome = self.change(change, last);
        self.entries.entry(self.index()).or_insert(last);
        outcome
    }

    fn change(&mut self, change: &V2Change, last: u64) -> Result<Option<V2Event>, V2Reason> {
        let mut keys = self.at(last);
        let (path, index) = (change.path.as_str(), last + 1);
        let event = match change.change.as_ref().expect("a change is not empty") {
            Change::Put(put) => put_key(&mut keys, path, put, index)?,
            Change::Append(put) => {
                let path = format!("{}/{index:020}", path.trim_end_matches('/'));
                let new = V2Put { exists: Some(false), ..put.clone() };
                put_key(&mut keys, &path, &new, index)?
            }
            Change::Delete(delete) => delete_key(&mut keys, path, delete, index)?,
            Change::Expire(now) => {
                self.expire(keys, *now, last);
                return Ok(None);
            }
        };
        self.events.insert(index, (event.clone(), keys));
        Ok(Some(event))
    }

    /// Expires up to 100 keys, each as a separate change.
    fn expire(&mut self, mut keys: Keys, now: i64, mut index: u64) {
        for _ in 0..100 {
            let ends = keys.values().filter_map(|node| Some((node.expiration?, node.path.clone())));
            let Some((_, path)) = ends.min().filter(|(end, _)| *end <= now) else { return };
            index += 1;
            let event = remove(&mut keys, &path, V2Action::V2Expire, index);
            self.events.insert(index, (event, keys.clone()));
        }
    }

    /// Returns the nodes that a read sees at an index: a key, or a directory and its contents
    /// except hidden ones.
    pub(crate) fn read(
        &self,
        path: &str,
        recursive: bool,
        index: u64,
    ) -> Result<Vec<V2Node>, V2Reason> {
        let keys = self.at(index);
        let mut shown = match find(&keys, path) {
            Found::Root => vec![root()],
            Found::Node(node) => vec![node.clone()],
            Found::Missing => return Err(V2Reason::KeyNotFound),
            Found::UnderKey => return Err(V2Reason::NotDirectory),
        };
        let dir = format!("{}/", path.trim_end_matches('/'));
        shown.extend(keys.into_values().filter(|node| {
            let inside = node.path.strip_prefix(&dir);
            inside.is_some_and(|rest| {
                (recursive || !rest.contains('/')) && !rest.split('/').any(|it| it.starts_with('_'))
            })
        }));
        Ok(shown)
    }
}

fn root() -> V2Node {
    V2Node { path: "/".to_owned(), dir: true, ..V2Node::default() }
}

fn find<'a>(keys: &'a Keys, path: &str) -> Found<'a> {
    let above = keys.values().any(|node| !node.dir && path.starts_with(&format!("{}/", node.path)));
    match keys.get(path) {
        _ if path == "/" => Found::Root,
        _ if above => Found::UnderKey,
        Some(node) => Found::Node(node),
        None => Found::Missing,
    }
}

fn put_key(keys: &mut Keys, path: &str, put: &V2Put, index: u64) -> Result<V2Event, V2Reason> {
    let compares = !put.previous_value.is_empty() || put.previous_index > 0;
    let action = match put.exists {
        Some(false) => V2Action::V2Create,
        _ if compares => V2Action::V2CompareAndSwap,
        Some(true) => V2Action::V2Update,
        None => V2Action::V2Set,
    };
    let replaces = matches!(action, V2Action::V2CompareAndSwap | V2Action::V2Update);
    let before = match find(keys, path) {
        Found::Root => return Err(V2Reason::RootReadOnly),
        Found::UnderKey => return Err(V2Reason::NotDirectory),
        Found::Missing if replaces || put.refresh => return Err(V2Reason::KeyNotFound),
        Found::Missing => None,
        Found::Node(_) if action == V2Action::V2Create => return Err(V2Reason::KeyExists),
        Found::Node(node) => Some(node.clone()),
    };
    let is_dir = before.as_ref().is_some_and(|node| node.dir);
    if is_dir && !(action == V2Action::V2Update && put.value.is_empty()) {
        return Err(V2Reason::NotFile);
    }
    if action == V2Action::V2CompareAndSwap {
        compare(before.as_ref(), &put.previous_value, put.previous_index)?;
    }
    let created = before.as_ref().filter(|_| replaces).map_or(index, |node| node.created);
    let kept = before.as_ref().filter(|_| put.refresh).and_then(|node| node.value.clone());
    let dir = if replaces { is_dir } else { put.dir };
    let node = V2Node {
        path: path.to_owned(),
        value: (!dir).then(|| kept.unwrap_or_else(|| put.value.clone())),
        dir,
        expiration: put.expiration,
        modified: index,
        created,
        nodes: Vec::new(),
    };
    let mut stored = node.clone();
    if let Some(before) = before.as_ref().filter(|_| is_dir) {
        stored.modified = before.modified; // Only its expiration has changed.
    }
    for (end, _) in path.match_indices('/').skip(1) {
        let dir = path[..end].to_owned();
        let (modified, created) = (index, index);
        let new = V2Node { path: dir.clone(), dir: true, modified, created, ..V2Node::default() };
        keys.entry(dir).or_insert(new);
    }
    keys.insert(path.to_owned(), stored);
    Ok(event(action, node, before, put.refresh))
}

fn delete_key(
    keys: &mut Keys,
    path: &str,
    delete: &V2Delete,
    index: u64,
) -> Result<V2Event, V2Reason> {
    let compares = !delete.previous_value.is_empty() || delete.previous_index > 0;
    let node = match find(keys, path) {
        Found::Root if compares => return Err(V2Reason::NotFile),
        Found::Root => return Err(V2Reason::RootReadOnly),
        Found::UnderKey => return Err(V2Reason::NotDirectory),
        Found::Missing => return Err(V2Reason::KeyNotFound),
        Found::Node(node) => node,
    };
    if node.dir && (compares || !(delete.dir || delete.recursive)) {
        return Err(V2Reason::NotFile);
    }
    let inside = format!("{path}/");
    if node.dir && !delete.recursive && keys.keys().any(|path| path.starts_with(&inside)) {
        return Err(V2Reason::DirectoryNotEmpty);
    }
    compare(Some(node), &delete.previous_value, delete.previous_index)?;
    let action = if compares { V2Action::V2CompareAndDelete } else { V2Action::V2Delete };
    Ok(remove(keys, path, action, index))
}

/// Removes an existing node and its descendants.
fn remove(keys: &mut Keys, path: &str, action: V2Action, index: u64) -> V2Event {
    let node = keys.remove(path).expect("the caller has found the node");
    let inside = format!("{path}/");
    keys.retain(|other, _| !other.starts_with(&inside));
    let gone = V2Node { value: None, expiration: None, modified: index, ..node.clone() };
    event(action, gone, Some(node), false)
}

fn compare(node: Option<&V2Node>, value: &str, index: u64) -> Result<(), V2Reason> {
    let same = node.is_some_and(|node| {
        (value.is_empty() || node.value.as_deref() == Some(value))
            && (index == 0 || node.modified == index)
    });
    if same { Ok(()) } else { Err(V2Reason::CompareFailed) }
}

fn index(event: &V2Event) -> u64 {
    event.node.as_ref().map_or(0, |node| node.modified)
}

fn event(action: V2Action, node: V2Node, previous: Option<V2Node>, silent: bool) -> V2Event {
    V2Event { action: action.into(), node: Some(node), previous, silent }
}
