//! The Linux implementation.

use std::fs::File;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::{Gid, Rlimit, Uid};
use rustix::thread;
use socket2::Socket;

/// Reserves `size` zeroed bytes for an empty file.
pub fn allocate(file: &File, size: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::empty(), 0, size)?)
}

/// Frees the disk space of a part of a file.
pub fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, len)?)
}

/// Closes the connection if sent data stays unacknowledged for `timeout`.
pub fn set_tcp_user_timeout(socket: &Socket, timeout: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(timeout))
}

/// Blocks writes while this many bytes wait to be sent.
pub(crate) fn set_tcp_notsent_lowat(socket: &Socket, bytes: u32) -> io::Result<()> {
    socket.set_tcp_notsent_lowat(bytes)
}

/// Returns the address of a Unix socket in the abstract namespace.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Returns whether transparent huge pages are disabled for this process.
pub fn huge_pages_are_disabled() -> bool {
    thread::transparent_huge_pages_are_disabled() == Ok(true)
}

/// Disables or enables transparent huge pages for this process.
pub fn disable_huge_pages(disabled: bool) -> io::Result<()> {
    Ok(thread::disable_transparent_huge_pages(disabled)?)
}

/// Changes the calling thread's effective user and group, but retains its capabilities.
pub fn create_files_as(user: u32, group: u32) -> io::Result<()> {
    let retained = thread::capabilities(None)?;
    thread::set_thread_res_gid(None, Gid::from_raw(group), None)?;
    thread::set_thread_res_uid(None, Uid::from_raw(user), None)?;
    Ok(thread::set_capabilities(None, retained)?)
}

/// Returns the highest soft limit of open files that the process may set.
pub fn max_open_files(limit: Rlimit) -> Option<u64> {
    limit.maximum
}
