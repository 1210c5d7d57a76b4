//! Makes the end of a tokio runtime deterministic.
//!
//! tokio drops its tasks in an order that depends on their IDs, which all threads draw from one
//! counter. Dropping a task cancels its calls, so their parts are set aside and dropped in order.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

/// A call's number, and the name of one of its parts.
type Key = (u64, &'static str);

thread_local! {
    static DEFERRED: RefCell<Option<BTreeMap<Key, Box<dyn Any>>>> = const { RefCell::new(None) };
}

/// Runs `teardown`, and only then drops the [`Ordered`] values that it has dropped.
#[cfg(feature = "tokio-bridge")]
pub(crate) fn in_order(teardown: impl FnOnce()) {
    DEFERRED.set(Some(BTreeMap::new()));
    teardown();
    drop(DEFERRED.take());
}

pub(crate) struct Ordered<T: 'static>(Key, Option<T>);

impl<T> Ordered<T> {
    pub(crate) fn new(key: Key, value: T) -> Self {
        Self(key, Some(value))
    }
}

impl<T> Deref for Ordered<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.1.as_ref().expect("only `drop` takes it")
    }
}

impl<T> DerefMut for Ordered<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.1.as_mut().expect("only `drop` takes it")
    }
}

impl<T> Drop for Ordered<T> {
    fn drop(&mut self) {
        let _ = DEFERRED.try_with(|deferred| {
            deferred.borrow_mut().as_mut()?.insert(self.0, Box::new(self.1.take()))
        });
    }
}
