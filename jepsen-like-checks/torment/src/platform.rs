//! The system calls that only Linux has. Elsewhere they fail, so that the workspace still compiles.

pub(crate) use calls::{die_with_parent, mount_tmpfs, resize_tmpfs, unmount};

/// Whether fault injection works on this platform. It also needs `/proc`.
pub(crate) const IS_SUPPORTED: bool = cfg!(target_os = "linux");

#[cfg(target_os = "linux")]
mod calls {
    use std::io;
    use std::path::Path;

    use rustix::mount::{self, MountFlags, UnmountFlags};
    use rustix::process::{Signal, set_parent_process_death_signal};

    /// Requests SIGKILL for this process when its parent exits.
    pub(crate) fn die_with_parent() -> io::Result<()> {
        Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
    }

    pub(crate) fn mount_tmpfs(directory: &Path) -> io::Result<()> {
        Ok(mount::mount("torment", directory, "tmpfs", MountFlags::empty(), None)?)
    }

    pub(crate) fn resize_tmpfs(directory: &Path, bytes: u64) -> io::Result<()> {
        Ok(mount::mount_remount(directory, MountFlags::empty(), format!("size={bytes}"))?)
    }

    pub(crate) fn unmount(directory: &Path) -> io::Result<()> {
        Ok(mount::unmount(directory, UnmountFlags::DETACH)?)
    }
}

#[cfg(not(target_os = "linux"))]
mod calls {
    use std::io::{self, ErrorKind::Unsupported};
    use std::path::Path;

    pub fn die_with_parent() -> io::Result<()> {
        Err(Unsupported.into())
    }

    pub fn mount_tmpfs(_directory: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }

    pub fn resize_tmpfs(_directory: &Path, _bytes: u64) -> io::Result<()> {
        Err(Unsupported.into())
    }

    pub fn unmount(_directory: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }
}
