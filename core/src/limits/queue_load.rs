//! Accounting for the bounded queues of consensus and of the watch hub.

/// The number and size of inputs that wait for an actor.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Load {
    pub(crate) inputs: usize,
    pub(crate) bytes: usize,
}

impl Load {
    /// Adds a load.
    pub fn add(&mut self, more: Self) {
        self.inputs += more.inputs;
        self.bytes += more.bytes;
    }

    /// Subtracts a load that was added before.
    pub(crate) fn subtract(&mut self, less: Self) {
        assert!(less.inputs <= self.inputs && less.bytes <= self.bytes, "{less:?} of {self:?}");
        self.inputs -= less.inputs;
        self.bytes -= less.bytes;
        assert!(self.inputs > 0 || self.bytes == 0, "nothing waits, and has {} bytes", self.bytes);
    }

    /// Whether nothing waits.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.inputs == 0
    }
}
