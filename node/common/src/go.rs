//! Parsing and formatting compatible with Go's standard library. Scripts rely on how etcdctl, a Go
//! program, handles numbers, durations and quoted strings.

use std::fmt::Write as _;
use std::time::Duration;

/// `strconv.ParseInt` with base 0: decimal, or hex, octal and binary by their prefix. Underscores
/// may separate digits.
pub fn parse_int(text: &str) -> Result<i64, String> {
    let (negative, magnitude) = split_sign(text);
    let lower = magnitude.to_ascii_lowercase();
    let (radix, digits) = if let Some(digits) = lower.strip_prefix("0x") {
        (16, digits)
    } else if let Some(digits) = lower.strip_prefix("0b") {
        (2, digits)
    } else if let Some(digits) = lower.strip_prefix("0o") {
        (8, digits)
    } else if lower.len() > 1 && lower.starts_with('0') {
        (8, &lower[1..])
    } else {
        (10, lower.as_str())
    };
    let is_separated = !lower.starts_with('_') && !lower.ends_with('_') && !lower.contains("__");
    let digits = if is_separated { &digits.replace('_', "") } else { digits };
    parse_digits(text, negative, digits, radix)
}

/// `strconv.ParseUint` with base 0, limited to the range of `i64`.
pub fn parse_unsigned(text: &str) -> Result<i64, String> {
    let is_signed = text.starts_with(['-', '+']);
    let number = if is_signed { parse_digits(text, false, "", 10) } else { parse_int(text) };
    number.map_err(|reason| reason.replacen("ParseInt", "ParseUint", 1))
}

/// `strconv.ParseInt` with base 10.
pub fn parse_decimal(text: &str) -> Result<i64, String> {
    let (negative, digits) = split_sign(text);
    parse_digits(text, negative, digits, 10)
}

/// `strconv.ParseInt` with base 16 and no prefix, as used for lease IDs.
pub fn parse_hex(text: &str) -> Result<i64, String> {
    let (negative, digits) = split_sign(text);
    parse_digits(text, negative, digits, 16)
}

/// `strconv.ParseUint` with base 16, as used for member IDs.
pub fn parse_unsigned_hex(text: &str) -> Result<u64, String> {
    let failed =
        |reason| format!("strconv.ParseUint: parsing {}: {reason}", quote(text.as_bytes()));
    if text.is_empty() || !text.chars().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(failed("invalid syntax"));
    }
    u64::from_str_radix(text, 16).map_err(|_| failed("value out of range"))
}

/// Formats like `%016x`, where a minus sign counts toward the width.
pub fn padded_hex(id: i64) -> String {
    if id < 0 { format!("-{:015x}", id.unsigned_abs()) } else { format!("{id:016x}") }
}

fn split_sign(text: &str) -> (bool, &str) {
    match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    }
}

fn parse_digits(text: &str, negative: bool, digits: &str, radix: u32) -> Result<i64, String> {
    let failed = |reason| format!("strconv.ParseInt: parsing {}: {reason}", quote(text.as_bytes()));
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return Err(failed("invalid syntax"));
    }
    let sign = if negative { "-" } else { "" };
    i64::from_str_radix(&format!("{sign}{digits}"), radix).map_err(|_| failed("value out of range"))
}

/// `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(format!("strconv.ParseBool: parsing {}: invalid syntax", quote(text.as_bytes()))),
    }
}

/// `time.ParseDuration`, except that negative durations are rejected: a client has no use for them.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let quoted = quote(text.as_bytes());
    let invalid = || format!("time: invalid duration {quoted}");
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest.is_empty() {
        return Err(invalid());
    }
    let mut seconds = 0.0;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let count: f64 = rest[..digits].parse().map_err(|_| invalid())?;
        rest = &rest[digits..];
        let letters = rest.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(rest.len());
        let unit = &rest[..letters];
        seconds += count
            * match unit {
                "ns" => 1e-9,
                "us" | "µs" | "μs" => 1e-6,
                "ms" => 1e-3,
                "s" => 1.0,
                "m" => 60.0,
                "h" => 3600.0,
                "" => return Err(format!("time: missing unit in duration {quoted}")),
                _ => {
                    let unit = quote(unit.as_bytes());
                    return Err(format!("time: unknown unit {unit} in duration {quoted}"));
                }
            };
        rest = &rest[letters..];
    }
    Duration::try_from_secs_f64(seconds).map_err(|_| invalid())
}

/// `time.Duration.String`: uses a single unit below one second, and otherwise hours, minutes and
/// seconds.
pub fn duration(span: Duration) -> String {
    let nanos = span.as_nanos();
    match nanos {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => format!("{}µs", fraction(nanos, 1_000)),
        1_000_000..1_000_000_000 => format!("{}ms", fraction(nanos, 1_000_000)),
        1_000_000_000.. => {
            let (hours, minutes) = (span.as_secs() / 3600, span.as_secs() / 60 % 60);
            let seconds = fraction(nanos % 60_000_000_000, 1_000_000_000);
            match (hours, minutes) {
                (0, 0) => format!("{seconds}s"),
                (0, _) => format!("{minutes}m{seconds}s"),
                (_, _) => format!("{hours}h{minutes}m{seconds}s"),
            }
        }
    }
}

fn fraction(value: u128, unit: u128) -> String {
    let width = unit.ilog10() as usize;
    let text = format!("{}.{:0width$}", value / unit, value % unit);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// `strconv.Quote`. The bytes need not be valid UTF-8.
pub fn quote(bytes: &[u8]) -> String {
    let mut quoted = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        chunk.valid().chars().for_each(|c| quote_char(c, &mut quoted));
        quoted.extend(chunk.invalid().iter().flat_map(|byte| escaped(*byte)).map(char::from));
    }
    quoted.push('"');
    quoted
}

/// Escapes a byte as `\xNN`.
pub fn escaped(byte: u8) -> [u8; 4] {
    let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
    [b'\\', b'x', digit(byte >> 4), digit(byte & 15)]
}

fn quote_char(c: char, quoted: &mut String) {
    match c {
        '"' | '\\' => quoted.extend(['\\', c]),
        '\x07' => quoted.push_str("\\a"),
        '\x08' => quoted.push_str("\\b"),
        '\x0c' => quoted.push_str("\\f"),
        '\n' => quoted.push_str("\\n"),
        '\r' => quoted.push_str("\\r"),
        '\t' => quoted.push_str("\\t"),
        '\x0b' => quoted.push_str("\\v"),
        c if is_printable(c) => quoted.push(c),
        c => match u32::from(c) {
            0..0x20 | 0x7f => quoted.extend(escaped(c as u8).map(char::from)),
            code @ 0..0x10000 => escape(quoted, format_args!("\\u{code:04x}")),
            code => escape(quoted, format_args!("\\U{code:08x}")),
        },
    }
}

/// Returns whether Go prints `c` unescaped. Rust's `escape_debug` agrees, except that it escapes a
/// leading combining mark, hence the `a` prefix.
fn is_printable(c: char) -> bool {
    if c.is_ascii() {
        return !c.is_ascii_control();
    }
    format!("a{c}").escape_debug().count() == 2
}

fn escape(quoted: &mut String, text: std::fmt::Arguments<'_>) {
    quoted.write_fmt(text).expect("writing to a String cannot fail");
}

/// Applies `strconv.Unquote` to the double-quoted or backquoted string at the start of `text`.
/// Returns the value and the remaining text, or `None` if there is no valid string.
pub fn unquote(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (quote, mut rest) = text.split_first()?;
    if *quote == b'`' {
        let length = rest.iter().position(|byte| *byte == b'`')?;
        return Some((rest[..length].to_vec(), &rest[length + 1..]));
    }
    if *quote != b'"' {
        return None;
    }
    let mut unquoted = Vec::new();
    loop {
        match rest {
            [b'"', tail @ ..] => return Some((unquoted, tail)),
            [b'\\', letter, tail @ ..] => rest = unescape(*letter, tail, &mut unquoted)?,
            [] | [b'\\'] | [b'\n', ..] => return None,
            [byte, tail @ ..] => {
                unquoted.push(*byte);
                rest = tail;
            }
        }
    }
}

/// Reads the rest of an escape sequence whose backslash and `letter` were read. Returns the text
/// after it.
fn unescape<'a>(letter: u8, rest: &'a [u8], unquoted: &mut Vec<u8>) -> Option<&'a [u8]> {
    let digits = match letter {
        b'x' => 2,
        b'u' => 4,
        b'U' => 8,
        b'0'..=b'7' => {
            let (more, tail) = rest.split_at_checked(2)?;
            unquoted.push(u8::try_from(parse_escape_code(&[&[letter], more].concat(), 8)?).ok()?);
            return Some(tail);
        }
        b'a' => return push_escaped(b'\x07', rest, unquoted),
        b'b' => return push_escaped(b'\x08', rest, unquoted),
        b'f' => return push_escaped(b'\x0c', rest, unquoted),
        b'n' => return push_escaped(b'\n', rest, unquoted),
        b'r' => return push_escaped(b'\r', rest, unquoted),
        b't' => return push_escaped(b'\t', rest, unquoted),
        b'v' => return push_escaped(b'\x0b', rest, unquoted),
        b'\\' | b'"' => return push_escaped(letter, rest, unquoted),
        _ => return None,
    };
    let (code, tail) = rest.split_at_checked(digits)?;
    let code = parse_escape_code(code, 16)?;
    if letter == b'x' {
        unquoted.push(u8::try_from(code).ok()?);
    } else {
        unquoted.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
    }
    Some(tail)
}

fn push_escaped<'a>(byte: u8, rest: &'a [u8], unquoted: &mut Vec<u8>) -> Option<&'a [u8]> {
    unquoted.push(byte);
    Some(rest)
}

fn parse_escape_code(digits: &[u8], radix: u32) -> Option<u32> {
    let digits = std::str::from_utf8(digits).ok().filter(|text| !text.starts_with('+'))?;
    u32::from_str_radix(digits, radix).ok()
}

/// Formats a size in SI units like Go's `humanize.Bytes`: with one decimal place below 10, and none
/// otherwise.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let power = (bytes.ilog10() / 3) as usize;
    let value = (bytes as f64 / 1000_f64.powi(power as i32) * 10.0 + 0.5).floor() / 10.0;
    let digits = usize::from(value < 10.0);
    format!("{value:.digits$} {}", UNITS[power])
}

#[cfg(test)]
mod tests {
    use quorate_fuzz::fuzz::Fuzz;

    use super::*;

    #[test]
    fn integer_prefixes_and_errors_match_go() {
        let good = [("0", 0), ("-7", -7), ("+7", 7), ("0x1F", 31), ("010", 8), ("0b11", 3)];
        for (text, number) in good {
            assert_eq!(parse_int(text), Ok(number), "{text}");
        }
        assert_eq!((parse_int("1_000"), parse_int("0x_ff")), (Ok(1000), Ok(255)));
        assert!(["_1", "1_", "1__0"].iter().all(|text| parse_int(text).is_err()));
        let bad = parse_int("abc").unwrap_err();
        assert_eq!(bad, "strconv.ParseInt: parsing \"abc\": invalid syntax");
        let overflow = parse_int("9223372036854775808").unwrap_err();
        assert_eq!(
            overflow,
            "strconv.ParseInt: parsing \"9223372036854775808\": value out of range"
        );
        assert_eq!(parse_hex("-a"), Ok(-10));
        assert!(parse_hex("0xa").is_err() && parse_decimal("0xa").is_err());
        let signed = parse_unsigned("-1").unwrap_err();
        assert_eq!(signed, "strconv.ParseUint: parsing \"-1\": invalid syntax");
        assert_eq!((parse_decimal("-010"), parse_unsigned_hex("ff")), (Ok(-10), Ok(255)));
        let signed = parse_unsigned_hex("-1").unwrap_err();
        assert_eq!(signed, "strconv.ParseUint: parsing \"-1\": invalid syntax");
        assert_eq!(
            (padded_hex(10).as_str(), padded_hex(-10).as_str()),
            ("000000000000000a", "-00000000000000a")
        );
    }

    #[test]
    fn durations_are_parsed_and_formatted() {
        let millis = Duration::from_millis;
        let good = [("5s", 5000), ("1m30s", 90_000), ("1.5h", 5_400_000), ("250ms", 250)];
        for (text, span) in good {
            assert_eq!(parse_duration(text), Ok(millis(span)), "{text}");
        }
        assert_eq!(parse_duration("5").unwrap_err(), "time: missing unit in duration \"5\"");
        assert_eq!(parse_duration("x").unwrap_err(), "time: invalid duration \"x\"");
        assert_eq!(
            parse_duration("5d").unwrap_err(),
            "time: unknown unit \"d\" in duration \"5d\""
        );
        let shown = [
            (Duration::ZERO, "0s"),
            (Duration::from_nanos(999), "999ns"),
            (Duration::from_nanos(1_500), "1.5µs"),
            (Duration::from_nanos(4_669_413), "4.669413ms"),
            (millis(5000), "5s"),
            (millis(61_500), "1m1.5s"),
            (millis(3_600_000), "1h0m0s"),
        ];
        for (span, text) in shown {
            assert_eq!(duration(span), text);
        }
    }

    #[test]
    fn quote_matches_go() {
        let quoted: [(&[u8], &str); 5] = [
            (b"a\"b\\", r#""a\"b\\""#),
            (b"\x00\n\x7f", r#""\x00\n\x7f""#),
            ("\u{e9}\u{301}'".as_bytes(), "\"\u{e9}\u{301}'\""),
            ("\u{200b}\u{e000}".as_bytes(), r#""\u200b\ue000""#),
            (b"\xffz", r#""\xffz""#),
        ];
        for (bytes, text) in quoted {
            assert_eq!(quote(bytes), text);
        }
    }

    #[test]
    fn unquote_matches_go() {
        let good: [(&[u8], &[u8], &[u8]); 4] = [
            (br#""a\"b\\" rest"#, b"a\"b\\", b" rest"),
            (br#""\x00\101\u00e9\U0001f600""#, "\0A\u{e9}\u{1f600}".as_bytes(), b""),
            (b"`\\q\"`x", b"\\q\"", b"x"),
            (b"\"\"", b"", b""),
        ];
        for (text, unquoted, rest) in good {
            assert_eq!(unquote(text), Some((unquoted.to_vec(), rest)));
        }
        let bad = [
            "",
            "a",
            "\"a",
            "`a",
            "\"\\q\"",
            "\"\\'\"",
            "\"\\x+1\"",
            "\"\\400\"",
            "\"\\ud800\"",
            "\"\n\"",
        ];
        for text in bad {
            assert_eq!(unquote(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn sizes_are_rounded_to_si_units() {
        let sizes = [(0, "0 B"), (9, "9 B"), (24_576, "25 kB"), (2_147_483_648, "2.1 GB")];
        for (bytes, text) in sizes {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn fuzz_go() {
        let seeds: [&str; 6] =
            ["1m30s", "1.5h", "+0x1F", "-010", "\"\\x00\\101\\u00e9\\U0001f600\"", "`q`"];
        let words =
            ["ns", "us", "µs", "ms", "s", "m", "h", ".", "0x", "9223372036854775808", "\\x"];
        Fuzz::new("go").seeds(seeds).words(words).tried(4000).run(|input| {
            assert_eq!(unquote(quote(input).as_bytes()), Some((input.to_vec(), &b""[..])));
            let _ = unquote(input);
            let text = String::from_utf8_lossy(input);
            if let Ok(number) = parse_int(&text) {
                assert_eq!(parse_decimal(&number.to_string()), Ok(number));
            }
            if let Ok(number) = parse_hex(&text) {
                assert_eq!(parse_hex(&padded_hex(number)), Ok(number));
            }
            let _ = (parse_unsigned(&text), parse_unsigned_hex(&text), parse_bool(&text));
            if let Ok(span) = parse_duration(&text) {
                let again = parse_duration(&duration(span)).unwrap();
                // Allow for floating-point rounding.
                assert!(again.abs_diff(span) <= span / 1_000_000_000 + Duration::from_nanos(1));
            }
        });
    }
}
