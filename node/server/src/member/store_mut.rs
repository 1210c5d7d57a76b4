//! The write lock on the store.

use std::ops::{Deref, DerefMut};

use parking_lot::RwLockWriteGuard;
use quorate_core::store::Store;

use crate::supervisor::{self, PanicGuard};

/// Exclusive access to the store. A panic stops the member before a reader sees a partial change.
pub(crate) struct StoreMut<'a> {
    /// Declared first, so that it is dropped before the lock is released.
    _guard: PanicGuard,
    store: RwLockWriteGuard<'a, Store>,
}

impl<'a> StoreMut<'a> {
    pub(super) fn new(store: RwLockWriteGuard<'a, Store>) -> Self {
        supervisor::check();
        Self { _guard: PanicGuard, store }
    }

    /// Hands the lock to waiting readers. Merely unlocking would let the next step overtake them.
    pub(crate) fn yield_to_readers(self) {
        RwLockWriteGuard::unlock_fair(self.store);
    }
}

impl Deref for StoreMut<'_> {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.store
    }
}

impl DerefMut for StoreMut<'_> {
    fn deref_mut(&mut self) -> &mut Store {
        &mut self.store
    }
}
