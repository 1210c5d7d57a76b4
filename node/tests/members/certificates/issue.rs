//! Issues certificates from one-line descriptions. It uses AWS-LC directly, because rcgen cannot
//! produce version 1, weak algorithms or most invalid extensions.
//!
//! A description is a list of words. Later words take precedence.
//!
//! | word | meaning |
//! |---|---|
//! | `ca` | basicConstraints with CA:TRUE |
//! | `cn=x`, `key=x` | subject and key; by default, both are unique. `key=rsa2048` etc. select a type |
//! | `issuer=x`, `signer=x` | issuer name and signing key; by default, those of the previous certificate |
//! | `v1`, `expired`, `future`, `sha1`, `sha512`, `pss` | version, validity and signature |
//! | `name=value` | an extension, in OpenSSL's syntax |

use std::collections::BTreeMap;
use std::ffi::CString;
use std::ptr::{null, null_mut};

use aws_lc_sys::*;

const DAY: std::ffi::c_long = 24 * 60 * 60;

/// Keys by name. They are never freed.
#[derive(Default)]
pub(crate) struct Keys(BTreeMap<String, *mut EVP_PKEY>);

impl Keys {
    fn get(&mut self, name: &str) -> *mut EVP_PKEY {
        *self.0.entry(name.to_owned()).or_insert_with(|| generate(name))
    }

    /// Returns a private key in PEM.
    pub(crate) fn pem(&mut self, name: &str) -> String {
        let key = self.get(name);
        // SAFETY: both objects are live, and the null arguments mean "no encryption".
        pem(|out| unsafe {
            PEM_write_bio_PrivateKey(out, key, null(), null(), 0, None, null_mut())
        })
    }

    /// Returns a public key in PEM.
    pub(crate) fn public_pem(&mut self, name: &str) -> String {
        let key = self.get(name);
        // SAFETY: both objects are live.
        pem(|out| unsafe { PEM_write_bio_PUBKEY(out, key) })
    }

    /// Returns a certificate in PEM. `words` must have `cn`, `key`, `issuer` and `signer`.
    pub(crate) fn issue(&mut self, words: &BTreeMap<&str, String>) -> String {
        let (key, signer) = (self.get(&words["key"]), self.get(&words["signer"]));
        let has = |word| words.contains_key(word);
        let text = |text: &str| CString::new(text).unwrap();
        // SAFETY: all objects are live until they are freed here, and strings are copied.
        unsafe {
            let x509 = X509_new();
            X509_set_version(x509, if has("v1") { 0 } else { 2 });
            ASN1_INTEGER_set(X509_get_serialNumber(x509), 1);
            X509_gmtime_adj(X509_getm_notBefore(x509), if has("future") { DAY } else { -2 * DAY });
            X509_gmtime_adj(X509_getm_notAfter(x509), if has("expired") { -DAY } else { 2 * DAY });
            X509_set_pubkey(x509, key);
            let set_name = |name, value: &str| {
                let length = value.len().cast_signed();
                X509_NAME_add_entry_by_NID(
                    name,
                    NID_commonName,
                    MBSTRING_UTF8,
                    value.as_ptr(),
                    length,
                    -1,
                    0,
                );
            };
            let extend = |name: &str, value: &str| {
                let extension =
                    X509V3_EXT_nconf(null(), null(), text(name).as_ptr(), text(value).as_ptr());
                assert!(!extension.is_null(), "invalid extension {name}={value}");
                X509_add_ext(x509, extension, -1);
                X509_EXTENSION_free(extension);
            };
            let mut digest = if words["signer"] == "ed25519" { null() } else { EVP_sha256() };
            for (name, value) in words {
                match *name {
                    "cn" => set_name(X509_get_subject_name(x509), value),
                    "issuer" => set_name(X509_get_issuer_name(x509), value),
                    "ca" => extend("basicConstraints", "critical,CA:TRUE"),
                    "sha1" => digest = EVP_sha1(),
                    "sha512" => digest = EVP_sha512(),
                    "key" | "signer" | "v1" | "expired" | "future" | "pss" => {}
                    _ => extend(name, value),
                }
            }
            let (context, mut options) = (EVP_MD_CTX_new(), null_mut());
            assert_eq!(EVP_DigestSignInit(context, &mut options, digest, null_mut(), signer), 1);
            if has("pss") {
                EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING);
                EVP_PKEY_CTX_set_rsa_pss_saltlen(options, 32);
            }
            assert!(X509_sign_ctx(x509, context) > 0);
            let pem = pem(|out| PEM_write_bio_X509(out, x509));
            EVP_MD_CTX_free(context);
            X509_free(x509);
            pem
        }
    }
}

fn generate(name: &str) -> *mut EVP_PKEY {
    let (kind, size) = match name {
        "rsa1024" => (EVP_PKEY_RSA, 1024),
        "rsa2048" => (EVP_PKEY_RSA, 2048),
        "ed25519" => (EVP_PKEY_ED25519, 0),
        "p224" => (EVP_PKEY_EC, NID_secp224r1),
        "p384" => (EVP_PKEY_EC, NID_secp384r1),
        "p521" => (EVP_PKEY_EC, NID_secp521r1),
        _ => (EVP_PKEY_EC, NID_X9_62_prime256v1),
    };
    // SAFETY: the context is live until it is freed here.
    unsafe {
        let (context, mut key) = (EVP_PKEY_CTX_new_id(kind, null_mut()), null_mut());
        EVP_PKEY_keygen_init(context);
        if kind == EVP_PKEY_RSA {
            EVP_PKEY_CTX_set_rsa_keygen_bits(context, size);
        } else if kind == EVP_PKEY_EC {
            EVP_PKEY_CTX_set_ec_paramgen_curve_nid(context, size);
        }
        assert_eq!(EVP_PKEY_keygen(context, &mut key), 1);
        EVP_PKEY_CTX_free(context);
        key
    }
}

fn pem(write: impl FnOnce(*mut BIO) -> i32) -> String {
    // SAFETY: the contents are copied before their buffer is freed.
    unsafe {
        let (out, mut data, mut length) = (BIO_new(BIO_s_mem()), null(), 0);
        assert_eq!(write(out), 1);
        BIO_mem_contents(out, &mut data, &mut length);
        let text = String::from_utf8(std::slice::from_raw_parts(data, length).to_vec()).unwrap();
        BIO_free(out);
        text
    }
}
