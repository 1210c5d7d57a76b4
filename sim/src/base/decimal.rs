//! Exact decimal numbers, as in `2.5s` and `0.1%`.

/// Returns `number` times `unit`, unless that has a fraction or overflows.
pub(crate) fn scaled(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let shift = |rest: u64, digit: char| {
        let tenfold = u64::from(digit.to_digit(10)?) * unit + rest;
        tenfold.is_multiple_of(10).then_some(tenfold / 10)
    };
    let part = fraction.chars().rev().try_fold(0, shift).filter(|_| !fraction.is_empty())?;
    whole.parse::<u64>().ok()?.checked_mul(unit)?.checked_add(part)
}
