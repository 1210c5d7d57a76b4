//! Reads passwords from a terminal or from standard input.
//!
//! Echo is disabled during a prompt, and must be restored however the prompt ends. Ctrl-C would
//! kill the process first, so it is temporarily made a line terminator. The process then restores
//! the terminal and raises the signal itself, or exits if that is ignored. After an external
//! signal, such as from `kill`, the shell must restore the terminal.
//!
//! As in etcdctl, prompts go to stdout even without a terminal, and surrounding whitespace is
//! trimmed.
//!
//! Difference from etcd: etcdctl takes only the first word of a line on standard input, and accepts
//! an empty password for a new user.

use std::fmt;
use std::io::{self, BufRead, Read, Stdin, Write};

use quorate_common::text_file;
use rustix::process::{Signal, getpid, kill_process};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};

use crate::failure::{Exit, Failure};

/// The limit for a line on standard input, in bytes.
const MAX_LINE: u64 = 64 << 10;

/// A password, which `Debug` redacts.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    /// Wraps a plaintext password.
    pub fn new(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// Returns the plaintext.
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

/// Prompts for a new password and its confirmation.
pub fn ask_new(user: &str) -> Result<Password, Failure> {
    let first = ask(&format!("Password of {user}: "))?;
    check_not_empty(&first)?;
    let second = ask(&format!("Type password of {user} again for confirmation: "))?;
    if first != second {
        return Err(invalid_argument("given passwords are different"));
    }
    Ok(first)
}

/// Prompts for a password.
pub fn ask(prompt: &str) -> Result<Password, Failure> {
    let failed = |error: io::Error| invalid_argument(&format!("failed to ask password: {error}"));
    let terminal = NoEcho::new(io::stdin()).map_err(failed)?;
    let mut stdout = io::stdout();
    let shown = stdout.write_all(prompt.as_bytes()).and_then(|()| stdout.flush());
    let line = shown.and_then(|()| match &terminal {
        Some(terminal) => terminal.read(),
        None => read_line(&mut io::stdin().lock()),
    });
    let is_interrupted = terminal.as_ref().is_some_and(|it| it.is_interrupted(&line));
    drop(terminal);
    stdout.write_all(b"\n").map_err(failed)?;
    if is_interrupted {
        let _ = kill_process(getpid(), Signal::INT);
        return Err(Failure::silent(Exit::CtrlC));
    }
    password(&line.map_err(failed)?)
}

/// Reads a password from standard input, without a prompt.
pub fn read(input: &mut impl BufRead) -> Result<Password, Failure> {
    let line = read_line(input)
        .map_err(|error| invalid_argument(&format!("failed to read password: {error}")))?;
    let password = password(&line)?;
    check_not_empty(&password)?;
    Ok(password)
}

fn read_line(input: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    input.take(MAX_LINE).read_until(b'\n', &mut line)?;
    if line.len() as u64 == MAX_LINE {
        return Err(io::Error::other("the line is too long"));
    }
    Ok(line)
}

fn password(line: &[u8]) -> Result<Password, Failure> {
    // UTF-16 is rejected too: the line ended at a byte that may be half of another character.
    match text_file::decode(line) {
        Ok(text) if str::from_utf8(line).is_ok() => Ok(Password::new(text.trim())),
        Ok(_) | Err(_) => Err(invalid_argument("the password is not valid UTF-8")),
    }
}

fn check_not_empty(password: &Password) -> Result<(), Failure> {
    if password.0.is_empty() { Err(invalid_argument("empty password")) } else { Ok(()) }
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}

/// Disables terminal echo until it is dropped.
struct NoEcho {
    terminal: Stdin,
    before: Termios,
}

impl NoEcho {
    /// Returns `None` if standard input is not a terminal.
    fn new(terminal: Stdin) -> io::Result<Option<Self>> {
        let Ok(before) = tcgetattr(&terminal) else { return Ok(None) };
        let mut hidden = before.clone();
        hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
        let codes = &mut hidden.special_codes;
        codes[SpecialCodeIndex::VEOL] = codes[SpecialCodeIndex::VINTR];
        codes[SpecialCodeIndex::VEOL2] = codes[SpecialCodeIndex::VQUIT];
        tcsetattr(&terminal, OptionalActions::Now, &hidden)?;
        Ok(Some(Self { terminal, before }))
    }

    /// Reads one line. A terminal delivers a line per read, whatever its terminator.
    fn read(&self) -> io::Result<Vec<u8>> {
        let mut input = self.terminal.lock();
        let line = input.fill_buf()?.to_vec();
        input.consume(line.len());
        Ok(line)
    }

    /// Returns whether the line ends with the interrupt or quit key.
    fn is_interrupted(&self, line: &io::Result<Vec<u8>>) -> bool {
        let last = line.as_ref().ok().and_then(|line| line.last());
        let codes = &self.before.special_codes;
        let keys = [codes[SpecialCodeIndex::VINTR], codes[SpecialCodeIndex::VQUIT]];
        last.is_some_and(|last| keys.contains(last))
    }
}

impl Drop for NoEcho {
    fn drop(&mut self) {
        let _ = tcsetattr(&self.terminal, OptionalActions::Now, &self.before);
    }
}

#[cfg(test)]
mod tests {
    use quorate_fuzz::fuzz::Fuzz;

    use super::*;

    #[test]
    fn reads_one_trimmed_line() {
        let mut input = &b"one two \r\nsecond\nlast"[..];
        for expected in ["one two", "second", "last"] {
            assert_eq!(read(&mut input), Ok(Password::new(expected)));
        }
        assert_eq!(read(&mut input), Err(invalid_argument("empty password")));
        assert_eq!(read(&mut &b"\n"[..]), Err(invalid_argument("empty password")));
        assert_eq!(
            read(&mut &b"secret\xff\n"[..]),
            Err(invalid_argument("the password is not valid UTF-8"))
        );
    }

    #[test]
    fn a_byte_order_mark_is_not_part_of_the_password_and_utf16_is_rejected() {
        assert_eq!(read(&mut "\u{feff}secret\r\n".as_bytes()), Ok(Password::new("secret")));
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let input: Vec<u8> = "\u{feff}a\u{4e0a}b\n".encode_utf16().flat_map(bytes).collect();
            assert_eq!(
                read(&mut &input[..]),
                Err(invalid_argument("the password is not valid UTF-8"))
            );
        }
    }

    #[test]
    fn fuzz_passwords() {
        Fuzz::new("password").seeds(["one two\r\n", "\u{feff}secret"]).tried(4000).run(|input| {
            let _ = read(&mut &input[..]);
        });
    }

    #[test]
    fn a_password_is_not_shown() {
        assert_eq!(format!("{:?}", Password::new("secret")), "Password(..)");
    }
}
