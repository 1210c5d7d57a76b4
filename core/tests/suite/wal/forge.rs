//! Gives a deliberately modified segment valid checksums.

use crc32c::{crc32c, crc32c_append};
use quorate_core::wal::SECTOR;

/// Recomputes all checksums of a segment, and the chain between its batches.
pub(crate) fn forge(bytes: &mut [u8]) {
    let seed = crc32c(&bytes[..508]);
    bytes[508..512].copy_from_slice(&seed.to_le_bytes());
    let (mut chain, mut number) = (seed, [0; 8]);
    for at in (SECTOR..bytes.len()).step_by(SECTOR) {
        let sector = &mut bytes[at..at + SECTOR];
        if sector.iter().all(|byte| *byte == 0) {
            continue;
        }
        if sector[8..16] != number {
            number.copy_from_slice(&sector[8..16]);
            sector[16..20].copy_from_slice(&chain.to_le_bytes());
        }
        let start = crc32c_append(seed, &(at as u64).to_le_bytes());
        let sum = crc32c_append(start, &sector[4..]).to_le_bytes();
        sector[..4].copy_from_slice(&sum);
        chain = crc32c_append(chain, &sum);
    }
}
