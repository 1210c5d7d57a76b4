//! The names that 0.3.0 gave to renamed items. Each module is re-exported at its released path.

pub mod utl {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::utl::execute as carry_out;
}
