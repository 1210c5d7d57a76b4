//! Parses a JSON number as an exact integer.
//!
//! The JSON mapping of protobuf allows `5.0` and `1e2` in integer fields. An `f64` has only 53
//! significant bits, too few for lease and member IDs, so this works on the decimal digits.

use serde::de::IgnoredAny;

/// Returns `None` if `text` is not a JSON number, has a nonzero fraction, or overflows.
pub(crate) fn parse(text: &str) -> Option<i128> {
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    // The number of digits still to come before the decimal point.
    let mut places = i64::try_from(whole.len()).ok()? + i64::from(exponent.parse::<i32>().ok()?);
    let mut value = 0_i128;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = digit.to_digit(10)?;
        if places > 0 {
            value = value.checked_mul(10)?.checked_add(digit.into())?;
            places -= 1;
        } else if digit != 0 {
            return None;
        }
    }
    if value == 0 {
        return Some(0);
    }
    value.checked_mul(sign * 10_i128.checked_pow(u32::try_from(places).ok()?)?)
}
