//! The fallbacks for macOS.

use std::fs::File;
use std::io;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

use rustix::process::Rlimit;
use socket2::Socket;

/// Unsupported. The caller writes zeros instead.
pub fn allocate(_file: &File, _size: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Unsupported. The space is freed with the file.
pub fn punch_hole(_file: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing. A dead peer is detected by TCP keepalive and retransmission limits.
pub fn set_tcp_user_timeout(_socket: &Socket, _timeout: Duration) -> io::Result<()> {
    Ok(())
}

/// Unsupported.
pub(crate) fn set_tcp_notsent_lowat(_socket: &Socket, _bytes: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Unsupported. Only systemd uses abstract sockets.
pub fn abstract_socket(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// There are no transparent huge pages.
pub fn huge_pages_are_disabled() -> bool {
    true
}

/// Unsupported.
pub fn disable_huge_pages(_disabled: bool) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Unsupported: changing the user would also give up root's permissions.
pub fn create_files_as(_user: u32, _group: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The hard limit is usually unlimited, but `setrlimit` may reject more than `OPEN_MAX`.
pub fn max_open_files(limit: Rlimit) -> Option<u64> {
    const OPEN_MAX: u64 = 10_240;
    Some(limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX).max(limit.current?))
}
