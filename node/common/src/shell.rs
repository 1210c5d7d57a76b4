//! Quotes the arguments of the commands that messages suggest, which operators paste into a shell.

use std::ffi::OsStr;

/// Quotes a path, name, URL or key so that a shell passes it on as one unchanged argument.
///
/// A message is text, so bytes that are not UTF-8 appear as U+FFFD, as they do in `Path::display`.
pub fn quote(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref().to_string_lossy();
    let quoted = shlex::Quoter::new().allow_nul(true).quote(&word);
    quoted.expect("only a forbidden NUL is an error").into_owned()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_passes_each_word_on_unchanged() {
        for word in ["", "a b", "$x", "`id`", "it's \"so\"", "a\\b\n", "~", "*", "http://[::1]:1"] {
            let script = format!("printf '<%s>' {}", quote(word));
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, format!("<{word}>").as_bytes(), "{script}");
        }
        assert_eq!(quote("/var/lib/m-1.etcd"), "/var/lib/m-1.etcd");
    }
}
