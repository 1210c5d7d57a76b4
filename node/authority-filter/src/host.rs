//! Recognizes the authorities that the HTTP/2 library certainly accepts.

/// Returns whether `text` is a host name or an IPv4 address, with an optional port.
pub(crate) fn is_host(text: &[u8]) -> bool {
    let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:".contains(byte);
    let colons = text.iter().filter(|byte| **byte == b':').count();
    !text.is_empty() && text.iter().all(is_valid) && colons <= 1
}

/// Like `is_host`, for a Huffman-coded string (RFC 7541, appendix B). All host characters except
/// two have codes of five to seven bits. Any longer code is treated as invalid.
pub(crate) fn is_huffman_host(text: &[u8]) -> bool {
    let (mut bytes, mut bits, mut count, mut colons) = (text.iter(), 0_u32, 0, 0);
    loop {
        if count < 8
            && let Some(byte) = bytes.next()
        {
            bits = bits << 8 | u32::from(*byte);
            count += 8;
            continue;
        }
        let rest = bits & ((1 << count) - 1);
        // Up to seven ones are padding, but only at the end.
        if count < 8 && rest == (1 << count) - 1 {
            return !text.is_empty() && colons <= 1;
        }
        let front = |length: u32| (count >= length).then(|| rest >> (count - length));
        count -= match (front(5), front(6), front(7)) {
            (Some(0..10), ..) => 5,
            // Not a space, a per cent sign, a slash or an equals sign.
            (_, Some(22 | 23 | 25..=31 | 33..=45), _) => 6,
            (.., Some(code @ 92..124)) => {
                colons += u32::from(code == 92);
                7
            }
            _ => return false,
        };
    }
}
