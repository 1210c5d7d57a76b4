//! The way into the browser: questions and answers in the memory of the module.
//!
//! ```text
//!   page: room(length) -> address, writes the question there, ask() -> length, reads the answer at answer()
//! ```
//! A failed assertion ends the module. What it said can still be read (`last_words`); then the page begins
//! with a new one.

use std::panic;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::Playground;

static STATE: Mutex<State> =
    Mutex::new(State { playground: Playground(None), question: Vec::new(), answer: Vec::new() });
static LAST_WORDS: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct State {
    playground: Playground,
    question: Vec<u8>,
    answer: Vec<u8>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Where to write a question of this length.
#[unsafe(no_mangle)]
extern "C" fn room(length: usize) -> *mut u8 {
    let mut state = lock(&STATE);
    state.question = vec![0; length];
    state.question.as_mut_ptr()
}

/// Answers the question that was written. Returns the length of the answer.
#[unsafe(no_mangle)]
extern "C" fn ask() -> usize {
    panic::set_hook(Box::new(|info| {
        let said = info.payload_as_str().unwrap_or("panic without a message");
        *lock(&LAST_WORDS) = said.as_bytes().to_vec();
    }));
    let mut state = lock(&STATE);
    let question = String::from_utf8_lossy(&std::mem::take(&mut state.question)).into_owned();
    state.answer = state.playground.ask(&question).into_bytes();
    state.answer.len()
}

/// Where the answer is.
#[unsafe(no_mangle)]
extern "C" fn answer() -> *const u8 {
    lock(&STATE).answer.as_ptr()
}

/// Where the words of the assertion are that has ended the module.
#[unsafe(no_mangle)]
extern "C" fn last_words() -> *const u8 {
    lock(&LAST_WORDS).as_ptr()
}

/// How long these are.
#[unsafe(no_mangle)]
extern "C" fn last_words_length() -> usize {
    lock(&LAST_WORDS).len()
}
