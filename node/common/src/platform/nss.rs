//! Keeps a statically linked binary from loading the host's name service (NSS) modules.
//!
//! Even a static glibc loads the shared libraries that `/etc/nsswitch.conf` names, and those of
//! systemd (`myhostname`, `resolve`) can then crash in `getaddrinfo`. The `files` and `dns` services
//! are built into glibc since 2.34.

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    /// Overrides a line of `/etc/nsswitch.conf` for this process. Declared in `<nss.h>`.
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
}

/// Restricts a static binary to `/etc/hosts` and DNS. Call it before any thread starts.
pub fn disable_modules() {
    // SAFETY: both strings are static and NUL-terminated, and no lookup runs yet.
    let status = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    assert_eq!(status, 0, "glibc rejected its built-in name services");
}
