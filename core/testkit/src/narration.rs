//! Reports the steps of a randomized component test (a model world) during a replay.
//!
//! A world calls `narrate!` before each step, so the last line is the step that failed. Without a
//! reader, the macro only tests a thread-local flag and does not evaluate its arguments. The
//! arguments must therefore have no side effects, such as drawing a random number.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// Starts the first line of each run, in a world that has several independent runs per seed.
pub const NEW_RUN: &str = "== ";

/// Reports a step. Takes the arguments of `format!`.
#[macro_export]
macro_rules! narrate {
    ($($text:tt)*) => {
        if $crate::narration::is_enabled() {
            $crate::narration::report(None, format!($($text)*));
        }
    };
}

/// Reports the state of the node with the given index, if it has changed.
macro_rules! narrate_state {
    ($node:expr, $($text:tt)*) => {
        if $crate::narration::is_enabled() {
            $crate::narration::report(Some($node), format!($($text)*));
        }
    };
}

struct Narrator {
    reader: Box<dyn FnMut(&str)>,
    states: BTreeMap<usize, String>,
}

thread_local! {
    static ENABLED: Cell<bool> = const { Cell::new(false) };
    static NARRATOR: RefCell<Option<Narrator>> = const { RefCell::new(None) };
}

/// Restores the previous narrator, even if the world panics.
struct Restore(Option<Narrator>);

impl Drop for Restore {
    fn drop(&mut self) {
        ENABLED.set(self.0.is_some());
        NARRATOR.set(self.0.take());
    }
}

/// Runs `world`, and passes each of its steps to `reader` as one line.
pub fn with_reader<T>(reader: impl FnMut(&str) + 'static, world: impl FnOnce() -> T) -> T {
    let narrator = Narrator { reader: Box::new(reader), states: BTreeMap::new() };
    let _restore = Restore(NARRATOR.replace(Some(narrator)));
    ENABLED.set(true);
    world()
}

/// Runs a preparation whose steps would only distract.
pub(crate) fn silently<T>(prepare: impl FnOnce() -> T) -> T {
    let _restore = Restore(NARRATOR.take());
    ENABLED.set(false);
    prepare()
}

#[inline]
pub fn is_enabled() -> bool {
    ENABLED.get()
}

#[cold]
pub fn report(node: Option<usize>, line: String) {
    NARRATOR.with_borrow_mut(|narrator| {
        let Some(Narrator { reader, states }) = narrator else { return };
        if line.starts_with(NEW_RUN) {
            states.clear();
        }
        if node.and_then(|node| states.get(&node)) != Some(&line) {
            reader(&line);
            states.extend(node.map(|node| (node, line)));
        }
    });
}

/// Formats an API message without its default fields, and truncates long values.
pub(crate) fn brief(message: &dyn Debug) -> String {
    const DEFAULTS: [&str; 7] = ["0", "false", "None", "Key", "[]", "\"\"", "b\"\""];
    let mut words: Vec<String> = Vec::new();
    for word in format!("{message:?}").split(' ') {
        let is_default = DEFAULTS.contains(&word.trim_end_matches(','));
        if is_default && words.last().is_some_and(|field| field.ends_with(':')) {
            words.pop();
        } else if word.len() > 48 && word.contains('"') {
            let end = &word[word.ceil_char_boundary(word.len() - 8)..];
            words.push(format!("{word:.12}..({} more)..{end}", word.len() - 20));
        } else {
            words.push(word.to_owned());
        }
    }
    words.join(" ").replace(", }", " }")
}
