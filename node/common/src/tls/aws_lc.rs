//! A safe wrapper around AWS-LC's X.509 verifier, which `aws-lc-rs` links but does not expose.
//!
//! Every object lives for one verification on one thread. Policy is in `chain.rs`.

use std::ffi::{CStr, c_int, c_long, c_ulong};
use std::ptr::{NonNull, null_mut};

use aws_lc_sys as sys;
use tokio_rustls::rustls::pki_types::UnixTime;

/// The maximum number of intermediate CAs in a path.
const MAX_INTERMEDIATES: c_int = 10;

/// An `X509_V_ERR_*` code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Code(pub c_int);

const INTERNAL: Code = Code(sys::X509_V_ERR_UNSPECIFIED);

impl Code {
    /// Returns AWS-LC's description, such as "permitted subtree violation".
    pub fn text(self) -> String {
        // SAFETY: the function returns a static C string for any code.
        let text = unsafe { CStr::from_ptr(sys::X509_verify_cert_error_string(self.0.into())) };
        text.to_string_lossy().into_owned()
    }
}

/// An object of the library and its destructor.
struct Owned<T>(NonNull<T>, unsafe extern "C" fn(*mut T));

impl<T> Owned<T> {
    /// # Safety
    /// `object` is null, or is owned by the caller and released by `free`.
    unsafe fn new(object: *mut T, free: unsafe extern "C" fn(*mut T)) -> Result<Self, Code> {
        NonNull::new(object).map(|object| Self(object, free)).ok_or(INTERNAL)
    }

    fn get(&self) -> *mut T {
        self.0.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { (self.1)(self.get()) }
    }
}

/// A parsed certificate.
///
/// Editing its extensions before its first use changes which rules [`verify`] applies. The
/// signature is still checked against the original encoding, which the library retains.
pub(crate) struct Certificate(Owned<sys::X509>);

impl Certificate {
    /// Parses DER.
    pub(crate) fn parse(der: &[u8]) -> Option<Self> {
        let length = c_long::try_from(der.len()).ok()?;
        // SAFETY: `d2i_X509` reads at most `length` bytes, and returns a new object or null.
        unsafe {
            let parsed = sys::d2i_X509(null_mut(), &mut der.as_ptr(), length);
            sys::ERR_clear_error();
            Owned::new(parsed, sys::X509_free).ok().map(Self)
        }
    }

    /// Removes the extension with this `NID_*`, if present.
    pub(crate) fn remove_extension(&mut self, nid: c_int) {
        // SAFETY: the certificate is live, and we own the extension once it is removed.
        unsafe {
            let index = sys::X509_get_ext_by_NID(self.0.get(), nid, -1);
            if index >= 0 {
                sys::X509_EXTENSION_free(sys::X509_delete_ext(self.0.get(), index));
            }
        }
    }

    /// Adds or replaces an extension. `value` is DER.
    pub(crate) fn set_extension(&mut self, nid: c_int, value: &[u8]) -> Result<(), Code> {
        self.remove_extension(nid);
        let length = c_int::try_from(value.len()).map_err(|_| INTERNAL)?;
        // SAFETY: all objects are live, and each call copies its input.
        unsafe {
            let data = Owned::new(sys::ASN1_OCTET_STRING_new(), sys::ASN1_OCTET_STRING_free)?;
            check(sys::ASN1_OCTET_STRING_set(data.get(), value.as_ptr(), length))?;
            let extension = sys::X509_EXTENSION_create_by_NID(null_mut(), nid, 0, data.get());
            let extension = Owned::new(extension, sys::X509_EXTENSION_free)?;
            check(sys::X509_add_ext(self.0.get(), extension.get(), -1))
        }
    }
}

/// Builds and validates one path from `leaf` to `anchor`, which need not be self-signed. Returns
/// the indexes of the intermediates on that path, starting at the leaf's issuer.
pub(crate) fn verify(
    leaf: &Certificate,
    intermediates: &[Certificate],
    anchor: &Certificate,
    now: UnixTime,
) -> Result<Vec<usize>, Code> {
    let now = i64::try_from(now.as_secs()).map_err(|_| INTERNAL)?;
    let flags = sys::X509_V_FLAG_PARTIAL_CHAIN | sys::X509_V_FLAG_POLICY_CHECK;
    // SAFETY: the context borrows the store, the stack and the certificates, and is dropped before
    // them. `OPENSSL_sk_free` does not free elements. The path belongs to the context, and its
    // elements are only compared by address.
    unsafe {
        let store = Owned::new(sys::X509_STORE_new(), sys::X509_STORE_free)?;
        check(sys::X509_STORE_add_cert(store.get(), anchor.0.get()))?;
        let stack = Owned::new(sys::OPENSSL_sk_new_null(), sys::OPENSSL_sk_free)?;
        for intermediate in intermediates {
            if sys::OPENSSL_sk_push(stack.get(), intermediate.0.get().cast()) == 0 {
                return Err(INTERNAL);
            }
        }
        let owner = Owned::new(sys::X509_STORE_CTX_new(), sys::X509_STORE_CTX_free)?;
        let context = owner.get();
        check(sys::X509_STORE_CTX_init(context, store.get(), leaf.0.get(), stack.get().cast()))?;
        sys::X509_STORE_CTX_set_flags(context, flags as c_ulong);
        sys::X509_STORE_CTX_set_depth(context, MAX_INTERMEDIATES);
        sys::X509_STORE_CTX_set_time_posix(context, 0, now);
        // A common name is a user name, so DNS name constraints do not apply to it.
        sys::X509_VERIFY_PARAM_set_hostflags(
            sys::X509_STORE_CTX_get0_param(context),
            sys::X509_CHECK_FLAG_NEVER_CHECK_SUBJECT.cast_unsigned(),
        );
        let verified = check(sys::X509_verify_cert(context));
        sys::ERR_clear_error();
        verified.map_err(|_| Code(sys::X509_STORE_CTX_get_error(context)))?;
        let path = sys::X509_STORE_CTX_get0_chain(context).cast_const().cast();
        let index_at = |depth| {
            let certificate = sys::OPENSSL_sk_value(path, depth).cast();
            intermediates.iter().position(|it| it.0.get() == certificate).ok_or(INTERNAL)
        };
        (1..sys::OPENSSL_sk_num(path).saturating_sub(1)).map(index_at).collect()
    }
}

fn check(result: c_int) -> Result<(), Code> {
    if result == 1 { Ok(()) } else { Err(INTERNAL) }
}
