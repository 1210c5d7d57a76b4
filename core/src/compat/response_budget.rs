//! The response budget of 0.3.0, which rejects a large response instead of making it wait.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::api::Unavailable;
use crate::router::Route;

/// Responses up to this size are exempt.
const SMALL: usize = 256 << 10;

/// The memory that large responses may still take. Clones share it.
#[deprecated(since = "0.4.0", note = "use `ResponseMemory`")]
#[derive(Clone, Debug)]
pub struct ResponseBudget(Arc<AtomicUsize>);

/// The memory of one response, which returns to the budget on drop.
#[deprecated(since = "0.4.0", note = "use `ResponseMemory`")]
#[derive(Debug, Default)]
pub struct Reservation(Option<(ResponseBudget, usize)>);

/// Lets [`Route`] hold a reservation without naming a deprecated type.
pub type RouteReservation = Reservation;

impl Route {
    /// Charges the unfinished result of a read to `budget`. Call it between two steps.
    #[deprecated(since = "0.4.0", note = "use `Route::read_store_within`")]
    pub fn reserve(&mut self, budget: &ResponseBudget) -> Result<(), Unavailable> {
        let bytes = self.read_memory();
        budget.grow(&mut self.reservation, bytes)
    }
}

impl ResponseBudget {
    /// Creates a budget of `bytes`.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(AtomicUsize::new(bytes)))
    }

    /// Returns the size of the largest response that fits now.
    #[must_use]
    pub fn available(&self) -> usize {
        self.0.load(Relaxed).max(SMALL)
    }

    /// Reserves `bytes` for a response.
    pub fn reserve(&self, bytes: usize) -> Result<Reservation, Unavailable> {
        let mut reservation = Reservation::default();
        self.grow(&mut reservation, bytes).map(|()| reservation)
    }

    /// Grows a reservation to `bytes` in total.
    pub fn grow(&self, reservation: &mut Reservation, bytes: usize) -> Result<(), Unavailable> {
        if bytes > reservation.bytes().max(SMALL) {
            let take = |left: usize| left.checked_sub(bytes - reservation.bytes());
            self.0.fetch_update(Relaxed, Relaxed, take).map_err(|_| Unavailable::AnswerTooLarge)?;
            reservation.0 = Some((self.clone(), bytes));
        }
        Ok(())
    }
}

impl Reservation {
    /// Returns the reserved bytes, which are 0 for a small response.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |(_, bytes)| *bytes)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some((budget, bytes)) = &self.0 {
            budget.0.fetch_add(*bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_responses_share_the_budget_and_small_ones_always_fit() {
        let budget = ResponseBudget::new(10 * SMALL);
        let mut first = budget.reserve(2 * SMALL).unwrap();
        let second = budget.reserve(4 * SMALL).unwrap();
        assert_eq!(budget.grow(&mut first, 6 * SMALL + 1), Err(Unavailable::AnswerTooLarge));
        assert_eq!(budget.grow(&mut first, 6 * SMALL), Ok(()));
        assert!(budget.reserve(SMALL).is_ok() && budget.reserve(SMALL + 1).is_err());
        drop((first, second));
        assert_eq!(budget.available(), 10 * SMALL);
    }
}
