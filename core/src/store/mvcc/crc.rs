//! Appends bytes to a CRC-32C when only their own CRC is known.
//!
//! The CRC of `a ++ b` is `crc(a) * x^(8 * len(b)) + crc(b)`, as polynomials over GF(2). The
//! `crc32c` crate recomputes that power in each call, which takes longer than reading the bytes.

/// With `x^0` in the highest bit, as all polynomials here.
const POLYNOMIAL: u32 = 0x82F6_3B78;

/// For each bit `n` of a length, the product of `x^(8 * 2^n)` and each bit of a CRC.
const PRODUCTS: [[u32; 32]; 32] = {
    let (mut products, mut power, mut n) = ([[0; 32]; 32], 1 << (31 - 8), 0);
    while n < 32 {
        let mut bit = 0;
        while bit < 32 {
            products[n][bit] = multiply(1 << bit, power);
            bit += 1;
        }
        power = multiply(power, power);
        n += 1;
    }
    products
};

/// Returns the CRC of two concatenated byte strings, given theirs and the length of the second.
pub(crate) fn combine(mut first: u32, second: u32, mut len: u32) -> u32 {
    while len != 0 {
        // Unlike the steps of `multiply`, these terms are independent, so they are vectorized.
        let products = PRODUCTS[len.trailing_zeros() as usize].iter().enumerate();
        let terms = products.map(|(bit, product)| if first & 1 << bit == 0 { 0 } else { *product });
        first = terms.fold(0, |sum, term| sum ^ term);
        len &= len - 1;
    }
    first ^ second
}

const fn multiply(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while left != 0 {
        product ^= right * (left >> 31);
        left <<= 1;
        right = (right >> 1) ^ (POLYNOMIAL * (right & 1));
    }
    product
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use crc32c::crc32c;

    #[test]
    fn a_combined_crc_equals_that_of_the_concatenation() {
        let bytes: Vec<u8> = (0..3_000_000_u32).map(|n| (n * 31 % 251) as u8).collect();
        for (split, len) in [(0, 0), (0, 5), (7, 0), (3, 1), (17, 4095), (100, 2_097_153)] {
            let (first, second) = bytes[..split + len].split_at(split);
            let combined = super::combine(crc32c(first), crc32c(second), len as u32);
            assert_eq!(combined, crc32c(&bytes[..split + len]), "{split} + {len}");
        }
    }
}
