//! Parses process information from `/proc`. See proc(5).

use std::time::Duration;
use std::{fs, io};

/// Clock ticks per second (`USER_HZ`), which is 100 on Linux.
pub const HERTZ: u64 = 100;

/// Returns a numeric field of `stat`, counting from 1.
pub fn field(stat: &str, position: usize) -> Option<u64> {
    // The second field is the command name in parentheses, which may itself contain spaces and
    // parentheses.
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_whitespace().nth(position.checked_sub(3)?)?.parse().ok()
}

/// Returns the user and system CPU time of all threads from `stat`.
pub fn cpu(stat: &str) -> Option<Duration> {
    Some(Duration::from_millis((field(stat, 14)? + field(stat, 15)?) * 1000 / HERTZ))
}

/// Returns the first number on the line that starts with `label`.
pub fn number_behind(text: &str, label: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(label))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Whether this platform has `/proc`.
pub const EXISTS: bool = cfg!(target_os = "linux");

/// Reads a file, given its path relative to `/proc`.
pub fn read(path: &str) -> io::Result<String> {
    fs::read_to_string(format!("/proc/{path}"))
}

/// Returns the number of files that this process has open.
pub fn open_files() -> io::Result<u64> {
    Ok(fs::read_dir("/proc/self/fd")?.count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_name_may_contain_parentheses_and_spaces() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194304 1 2 3 4 150 50 9 9 20 0 8 0 5 6 7";
        assert_eq!(cpu(stat), Some(Duration::from_secs(2)));
    }
}
