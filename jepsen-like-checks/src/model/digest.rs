//! Fingerprints of model states, using 128-bit FNV-1a.
//!
//! Changes to keys are hashed in order, each field with its length or presence. An unordered set,
//! such as the existing leases, is the XOR of its items' fingerprints.

use super::kv::int;
use crate::history::{KeyValue, Lease, Revision};

/// The FNV offset basis.
pub(super) const START: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;

/// Extends a fingerprint with a change to one key.
pub(super) fn change(
    before: u128,
    revision: Revision,
    key: &[u8],
    version: Option<&KeyValue>,
) -> u128 {
    let mut digest = Digest(before);
    digest.number(revision.0);
    digest.bytes(key);
    digest.number(i64::from(version.is_some()));
    if let Some(kv) = version {
        digest.bytes(&kv.value);
        digest.number(kv.lease.map_or(0, Lease::id));
    }
    digest.0
}

/// Returns the fingerprint of a list of numbers.
pub(super) fn of(numbers: &[i64]) -> u128 {
    let mut digest = Digest(START);
    numbers.iter().for_each(|number| digest.number(*number));
    digest.0
}

struct Digest(u128);

impl Digest {
    fn bytes(&mut self, bytes: &[u8]) {
        self.number(int(bytes.len()));
        bytes.iter().for_each(|byte| self.byte(*byte));
    }

    fn number(&mut self, number: i64) {
        number.to_le_bytes().into_iter().for_each(|byte| self.byte(byte));
    }

    fn byte(&mut self, byte: u8) {
        self.0 = (self.0 ^ u128::from(byte)).wrapping_mul(PRIME);
    }
}
