//! Keeps the user and password of a URL, and private keys given in place of a path, out of the log.
//!
//! ```text
//!   https://ann:secret@discovery.example/token   -->   https://***@discovery.example/token
//! ```
//! URLs come from flags, peers and clients, and appear in library errors, so each complete line is
//! scanned as it is written. The user name is redacted too, because some services accept a token in
//! its place.

use std::borrow::Cow;

/// Replaces private keys and the credentials in URLs with `***`. A line of JSON stays valid.
pub fn without_credentials(text: &str) -> Cow<'_, str> {
    // The second marker is "-----BEGIN" in base64, as in a Kubernetes secret.
    let markers = ["PRIVATE KEY-----", "LS0tLS1CRUdJT"];
    markers.into_iter().fold(without_userinfo(text), without_base64_after)
}

fn without_base64_after<'a>(text: Cow<'a, str>, marker: &str) -> Cow<'a, str> {
    /// The length of the shortest key.
    const MINIMUM: usize = 64;
    if !text.contains(marker) {
        return text;
    }
    let mut parts = text.split(marker);
    let mut redacted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_body =
            |c: char| c.is_ascii_alphanumeric() || c.is_whitespace() || "+/=\\".contains(c);
        let body = &part[..part.find(|c| !is_body(c)).unwrap_or(part.len())];
        // A final backslash escapes what follows, and a final newline ends the log line.
        let length = body.trim_end_matches(['\\', '\n']).len();
        redacted.extend(if length < MINIMUM {
            [marker, "", part]
        } else {
            [marker, "***", &part[length..]]
        });
    }
    redacted.into()
}

fn without_userinfo(text: &str) -> Cow<'_, str> {
    if !text.contains('@') {
        return text.into();
    }
    let mut parts = text.split("://");
    let mut redacted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(['/', '"', ' ', '\n']).unwrap_or(part.len());
        // A Unix socket's name may start with `@`.
        let host = part[..end].rfind('@').filter(|host| *host > 0);
        redacted.push_str(if host.is_some() { "://***" } else { "://" });
        redacted.push_str(&part[host.unwrap_or(0)..]);
    }
    redacted.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_credentials_are_redacted() {
        for (text, redacted) in [
            ("at https://ann:s@cr,t@h:1/a@b now", "at https://***@h:1/a@b now"),
            ("a=http://h:1,b=http://token@h:2", "a=http://h:1,b=http://***@h:2"),
            (r#"{"url":"http://a:b\\c@h:1"}"#, r#"{"url":"http://***@h:1"}"#),
        ] {
            assert_eq!(without_credentials(text), redacted);
        }
        for text in [r#"{"url":"http://h:1","user":"a@b"}"#, "http://h:1 of a@b", "unix://@name"] {
            assert_eq!(without_credentials(text), text);
        }
    }
}
