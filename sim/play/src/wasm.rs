//! The WebAssembly exports, which pass requests and responses through the module's memory.
//!
//! ```text
//!   alloc(length) -> address    the page writes the request there
//!   call() -> length            handles the request
//!   response() -> address       the page reads the response there
//! ```
//! A panic aborts the module. The page can still read the panic message (`panic_message`), and then
//! starts a new instance.

use std::panic;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::Playground;

static STATE: Mutex<State> =
    Mutex::new(State { playground: Playground(None), request: Vec::new(), response: Vec::new() });
static PANIC_MESSAGE: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct State {
    playground: Playground,
    request: Vec<u8>,
    response: Vec<u8>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Allocates a request buffer of `length` bytes, and returns its address.
#[unsafe(no_mangle)]
extern "C" fn alloc(length: usize) -> *mut u8 {
    let mut state = lock(&STATE);
    state.request = vec![0; length];
    state.request.as_mut_ptr()
}

/// Handles the request in the buffer, and returns the length of the response.
#[unsafe(no_mangle)]
extern "C" fn call() -> usize {
    panic::set_hook(Box::new(|info| {
        let message = info.payload_as_str().unwrap_or("panic without a message");
        *lock(&PANIC_MESSAGE) = message.as_bytes().to_vec();
    }));
    let mut state = lock(&STATE);
    let request = String::from_utf8_lossy(&std::mem::take(&mut state.request)).into_owned();
    state.response = state.playground.call(&request).into_bytes();
    state.response.len()
}

/// Returns the address of the response.
#[unsafe(no_mangle)]
extern "C" fn response() -> *const u8 {
    lock(&STATE).response.as_ptr()
}

/// Returns the address of the panic message.
#[unsafe(no_mangle)]
extern "C" fn panic_message() -> *const u8 {
    lock(&PANIC_MESSAGE).as_ptr()
}

/// Returns the length of the panic message.
#[unsafe(no_mangle)]
extern "C" fn panic_message_length() -> usize {
    lock(&PANIC_MESSAGE).len()
}
