//! JSON Web Tokens with etcd's claims (AU-14).
//!
//! ```text
//!   {"alg":"ES256","typ":"JWT"} . {"exp":1781000000,"revision":7,"username":"ann",..} . signature
//! ```
//! JWTs are stateless, so they survive restarts and other programs can issue them. A member that
//! has only the public key verifies tokens but issues none.
//!
//! Difference from etcd: a token is valid only in the cluster named by its `quorate_cluster` claim.
//! A restored cluster has the same keys and an older auth revision, so a password change would not
//! revoke tokens issued before the restore. Tokens without the claim are valid in any cluster.
//!
//! Signatures use the same crypto library as TLS, because the common JWT crates lack ES512.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, ParsedPublicKey,
    RsaEncoding, RsaKeyPair, VerificationAlgorithm,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use quorate_common::text_file;
use quorate_common::tls::files;
use quorate_common::tls::signatures::{RSA_BITS, rsa_bits};
use quorate_core::api::Login;
use quorate_core::types::ClusterId;
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

/// The JWT settings from `--auth-token`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JwtOptions {
    /// The signing method, such as `ES256`.
    pub method: String,
    /// The file with the public key.
    pub public: Option<PathBuf>,
    /// The file with the private key, or with the secret of an HS method.
    pub private: Option<PathBuf>,
    /// The lifetime of a token.
    pub ttl: Duration,
}

/// Signs and verifies tokens.
pub(crate) struct Jwt {
    method: String,
    ttl: Duration,
    key: Key,
    /// The cluster ID as a string, because JSON numbers can lose precision.
    cluster: String,
}

enum Key {
    Secret(hmac::Key),
    Pair { signer: Option<Signer>, verifier: ParsedPublicKey },
}

enum Signer {
    Rsa(Box<RsaKeyPair>, &'static dyn RsaEncoding),
    Ecdsa(Box<EcdsaKeyPair>),
    Ed25519(Box<Ed25519KeyPair>),
}

/// The algorithms of a signing method.
enum Method {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm),
    Ed25519,
}

impl Method {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            "RS256" => {
                Self::Rsa(&signature::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256)
            }
            "RS384" => {
                Self::Rsa(&signature::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384)
            }
            "RS512" => {
                Self::Rsa(&signature::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512)
            }
            "PS256" => Self::Rsa(&signature::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Ecdsa(
                &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
                &signature::ECDSA_P256_SHA256_FIXED,
            ),
            "ES384" => Self::Ecdsa(
                &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
                &signature::ECDSA_P384_SHA384_FIXED,
            ),
            "ES512" => Self::Ecdsa(
                &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
                &signature::ECDSA_P521_SHA512_FIXED,
            ),
            "EdDSA" => Self::Ed25519,
            _ => return None,
        })
    }
}

impl JwtOptions {
    /// Checks that the keys can be read and work with the method.
    pub fn check(&self) -> Result<(), String> {
        self.key().map(drop)
    }

    fn key(&self) -> Result<Key, String> {
        let JwtOptions { method: name, public, private, .. } = self;
        let method = Method::from_name(name).ok_or_else(|| {
            format!(
                "--auth-token: \"{name}\" is not a valid sign-method: use HS, RS, PS or ES with \
                 256, 384 or 512, such as ES256, or EdDSA"
            )
        })?;
        Ok(match method {
            Method::Hmac(algorithm) => {
                let path = private.as_ref().ok_or("--auth-token: priv-key is missing")?;
                // Omit the path from the error, because it may be the secret itself.
                let secret = text_file::read_limited(path).map_err(|error| {
                    format!("--auth-token: cannot read the priv-key file: {error}")
                })?;
                if secret.trim_ascii().is_empty() {
                    return Err(format!(
                        "--auth-token: {} is empty, so any client could forge tokens: fill it \
                         with at least 32 random bytes",
                        path.display()
                    ));
                }
                Key::Secret(hmac::Key::new(algorithm, &secret))
            }
            Method::Rsa(..) | Method::Ecdsa(..) | Method::Ed25519 => {
                Key::pair(name, &method, public.as_deref(), private.as_deref())?
            }
        })
    }
}

impl Jwt {
    /// Reads the keys.
    pub(crate) fn new(options: &JwtOptions, cluster: ClusterId) -> Result<Self, String> {
        let (method, key) = (options.method.clone(), options.key()?);
        Ok(Self { method, ttl: options.ttl, key, cluster: cluster.to_string() })
    }

    /// Issues a token, or returns `None` if there is no private key.
    pub(crate) fn sign(&self, login: &Login) -> Option<String> {
        let header = json!({ "alg": self.method, "typ": "JWT" });
        let (user, revision) = (&*login.user, login.revision.unwrap_or(0));
        let expiry = (SystemTime::now() + self.ttl).duration_since(UNIX_EPOCH).ok()?.as_secs();
        let claims = json!({ "username": user, "revision": revision, "exp": expiry, "quorate_cluster": self.cluster });
        let [header, claims] = [header, claims].map(|part| BASE64.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = BASE64.encode(self.key.sign(signed.as_bytes())?);
        Some(format!("{signed}.{signature}"))
    }

    /// Returns the token's user and auth revision, if the token is valid.
    pub(crate) fn verify(&self, token: &str) -> Option<Login> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let part = |text: &str| serde_json::from_slice::<Value>(&BASE64.decode(text).ok()?).ok();
        if part(header)?.get("alg")?.as_str()? != self.method {
            return None;
        }
        if !self.key.verify(signed.as_bytes(), &BASE64.decode(signature).ok()?) {
            return None;
        }
        let claims = part(claims)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs_f64();
        let time = |name: &str| claims.get(name).map(|time| time.as_f64().unwrap_or(f64::NAN));
        let is_valid = time("exp").is_none_or(|expiry| now < expiry)
            && time("nbf").is_none_or(|since| since <= now)
            && claims.get("quorate_cluster").is_none_or(|cluster| *cluster == *self.cluster);
        // A JSON number may be written as 7 or 7.0.
        let revision = claims.get("revision")?;
        let revision = revision.as_u64().or_else(|| Some(revision.as_f64()? as u64))?;
        let user = claims.get("username")?.as_str()?.into();
        is_valid.then_some(Login { user, revision: Some(revision) })
    }
}

impl Key {
    fn pair(
        name: &str,
        method: &Method,
        public: Option<&Path>,
        private: Option<&Path>,
    ) -> Result<Self, String> {
        let signer = private.map(|path| Signer::read(name, method, path)).transpose()?;
        let public_key = public.map(files::public_key).transpose()?;
        let algorithm: &'static dyn VerificationAlgorithm = match method {
            Method::Rsa(_, algorithm) | Method::Ecdsa(_, algorithm) => *algorithm,
            Method::Ed25519 | Method::Hmac(_) => &signature::ED25519,
        };
        let own = signer.as_ref().map(Signer::public);
        let Some((bytes, path)) = public_key.or(own).zip(public.or(private)) else {
            return Err(
                "--auth-token: pub-key and priv-key are missing; at least one is required".into()
            );
        };
        // Parsing checks the key's type and curve, but not the size of an RSA key.
        let verifier = ParsedPublicKey::new(algorithm, &bytes)
            .ok()
            .filter(|_| rsa_bits(&bytes).is_none_or(|bits| RSA_BITS.contains(&bits)))
            .ok_or_else(|| unusable(name, path))?;
        if let Some(signer) = &signer {
            let sample = signer.sign(b"sample").ok_or_else(|| unusable(name, path))?;
            if verifier.verify_sig(b"sample", &sample).is_err() {
                let path = path.display();
                return Err(format!("--auth-token: the key in {path} does not belong to priv-key"));
            }
        }
        Ok(Self::Pair { signer, verifier })
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Secret(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
            Self::Pair { signer, .. } => signer.as_ref()?.sign(message),
        }
    }

    fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Pair { verifier, .. } => verifier.verify_sig(message, signature).is_ok(),
        }
    }
}

impl Signer {
    fn read(name: &str, method: &Method, path: &Path) -> Result<Self, String> {
        let key = files::key(path)?;
        let key_error = |_| unusable(name, path);
        let der = key.secret_der();
        Ok(match method {
            Method::Rsa(encoding, _) => {
                let pair = match &key {
                    PrivateKeyDer::Pkcs1(_) => RsaKeyPair::from_der(der),
                    _ => RsaKeyPair::from_pkcs8(der),
                };
                Self::Rsa(Box::new(pair.map_err(key_error)?), *encoding)
            }
            Method::Ecdsa(algorithm, _) => {
                let pair = EcdsaKeyPair::from_private_key_der(algorithm, der);
                Self::Ecdsa(Box::new(pair.map_err(key_error)?))
            }
            Method::Ed25519 | Method::Hmac(_) => {
                let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der);
                Self::Ed25519(Box::new(pair.map_err(key_error)?))
            }
        })
    }

    fn public(&self) -> Vec<u8> {
        match self {
            Self::Rsa(pair, _) => pair.public_key().as_ref().to_vec(),
            Self::Ecdsa(pair) => pair.public_key().as_ref().to_vec(),
            Self::Ed25519(pair) => pair.public_key().as_ref().to_vec(),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            Self::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*encoding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            Self::Ecdsa(pair) => Some(pair.sign(&random, message).ok()?.as_ref().to_vec()),
            Self::Ed25519(pair) => Some(pair.sign(message).as_ref().to_vec()),
        }
    }
}

/// Builds the error for a key that does not suit the signing method.
fn unusable(method: &str, path: &Path) -> String {
    let required = match method {
        "ES256" => "an ECDSA P-256 key",
        "ES384" => "an ECDSA P-384 key",
        "ES512" => "an ECDSA P-521 key",
        "EdDSA" => "an Ed25519 key",
        _ => "an RSA key of 2048 to 8192 bits",
    };
    format!(
        "--auth-token: the key in {} is not usable: {method} requires {required}",
        path.display()
    )
}

#[cfg(test)]
mod tests {
    use std::fs;

    use aws_lc_rs::encoding::AsDer;
    use base64::engine::general_purpose::STANDARD;
    use quorate_fuzz::fuzz::Fuzz;

    use super::*;

    const METHODS: [&str; 13] = [
        "HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256",
        "ES384", "ES512", "EdDSA",
    ];

    fn pem(name: &str, der: &[u8]) -> String {
        format!("-----BEGIN {name}-----\n{}\n-----END {name}-----\n", STANDARD.encode(der))
    }

    /// Generates the private and public key files for `method`.
    fn keys(method: &str, directory: &Path) -> (PathBuf, PathBuf) {
        let (private, public): (Vec<u8>, Vec<u8>) = match Method::from_name(method).unwrap() {
            Method::Hmac(_) => (b"secret".to_vec(), Vec::new()),
            Method::Rsa(..) => {
                let pair = RsaKeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap();
                let private = pair.as_der().unwrap();
                (private.as_ref().to_vec(), pair.public_key().as_der().unwrap().as_ref().to_vec())
            }
            Method::Ecdsa(algorithm, _) => {
                let pair = EcdsaKeyPair::generate(algorithm).unwrap();
                let private = pair.to_pkcs8v1().unwrap();
                (private.as_ref().to_vec(), pair.public_key().as_der().unwrap().as_ref().to_vec())
            }
            Method::Ed25519 => {
                let pair = Ed25519KeyPair::generate().unwrap();
                let private = pair.to_pkcs8().unwrap();
                (private.as_ref().to_vec(), pair.public_key().as_der().unwrap().as_ref().to_vec())
            }
        };
        let paths = (directory.join("private"), directory.join("public"));
        fs::write(&paths.0, pem("PRIVATE KEY", &private)).unwrap();
        fs::write(&paths.1, pem("PUBLIC KEY", &public)).unwrap();
        paths
    }

    fn options(method: &str, public: Option<PathBuf>, private: Option<PathBuf>) -> JwtOptions {
        JwtOptions { method: method.to_owned(), public, private, ttl: Duration::from_secs(9) }
    }

    fn signer(options: &JwtOptions) -> Result<Jwt, String> {
        Jwt::new(options, ClusterId(1))
    }

    #[test]
    fn every_method_signs_and_verifies() {
        let ann = Login { user: "ann".into(), revision: Some(7) };
        for method in METHODS {
            let directory = tempfile::tempdir().unwrap();
            let (private, public) = keys(method, directory.path());
            let is_secret = method.starts_with("HS");
            let public = (!is_secret).then_some(public);
            let both = signer(&options(method, public.clone(), Some(private))).unwrap();
            let token = both.sign(&ann).unwrap();
            assert_eq!(both.verify(&token), Some(ann.clone()), "{method}");
            assert_eq!(both.verify(&token.replace('.', "..")), None);
            let (head, _) = token.rsplit_once('.').unwrap();
            assert_eq!(both.verify(&format!("{head}.AAAA")), None, "{method}");
            if public.is_some() {
                let reader = signer(&options(method, public, None)).unwrap();
                assert_eq!(reader.verify(&token), Some(ann.clone()), "{method}");
                assert_eq!(reader.sign(&ann), None, "it has no private key");
            }
        }
    }

    #[test]
    fn rejects_expired_malformed_and_wrong_method_tokens() {
        let directory = tempfile::tempdir().unwrap();
        let (private, _) = keys("HS256", directory.path());
        let ann = Login { user: "ann".into(), revision: Some(7) };
        let expired =
            JwtOptions { ttl: Duration::ZERO, ..options("HS256", None, Some(private.clone())) };
        let expired = signer(&expired).unwrap();
        assert_eq!(expired.verify(&expired.sign(&ann).unwrap()), None);
        let other = signer(&options("HS512", None, Some(private))).unwrap();
        assert_eq!(expired.verify(&other.sign(&ann).unwrap()), None);
        for text in ["", ".", "..", "a.b.c", "e30.e30.", "\u{e9}.."] {
            assert_eq!(expired.verify(text), None, "{text:?}");
        }
    }

    #[test]
    fn cluster_claim_must_match_if_present() {
        let directory = tempfile::tempdir().unwrap();
        let options = options("HS256", None, Some(keys("HS256", directory.path()).0));
        let [old, restored] = [1, 2].map(|id| Jwt::new(&options, ClusterId(id)).unwrap());
        let ann = Login { user: "ann".into(), revision: Some(7) };
        assert_eq!(restored.verify(&old.sign(&ann).unwrap()), None);
        let parts = [r#"{"alg":"HS256"}"#, r#"{"revision":7,"username":"ann"}"#];
        let signed = parts.map(|part| BASE64.encode(part)).join(".");
        let signature = BASE64.encode(old.key.sign(signed.as_bytes()).unwrap());
        assert_eq!(restored.verify(&format!("{signed}.{signature}")), Some(ann));
    }

    #[test]
    fn invalid_keys_are_reported_at_startup() {
        let directory = tempfile::tempdir().unwrap();
        let (private, public) = keys("ES256", directory.path());
        let key_error = |options: &JwtOptions| signer(options).err().unwrap();
        assert!(key_error(&options("ES257", None, None)).contains("not a valid sign-method"));
        assert!(key_error(&options("ES256", None, None)).contains("missing"));
        assert!(key_error(&options("ES384", None, Some(private.clone()))).contains("not usable"));
        assert!(
            key_error(&options("ES256", Some(private.clone()), None)).contains("no public key")
        );
        let empty = directory.path().join("empty");
        fs::write(&empty, "\n").unwrap();
        assert!(key_error(&options("HS256", None, Some(empty))).contains("is empty"));
        let other = tempfile::tempdir().unwrap();
        let (other_key, _) = keys("ES256", other.path());
        assert!(
            key_error(&options("ES256", Some(public), Some(other_key))).contains("does not belong")
        );
    }

    /// Signs each input with the real secret, so that fuzzing reaches the claims.
    #[test]
    fn fuzz_tokens() {
        let directory = tempfile::tempdir().unwrap();
        let (secret, _) = keys("HS256", directory.path());
        let jwt = signer(&options("HS256", None, Some(secret))).unwrap();
        let ann = Login { user: "ann".into(), revision: Some(7) };
        let (head, _) = jwt
            .sign(&ann)
            .unwrap()
            .rsplit_once('.')
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
            .unwrap();
        let header = head.split('.').next().unwrap().to_owned();
        let claims = r#"{"exp":9e99,"nbf":0,"revision":7.0,"username":"ann"}"#;
        Fuzz::new("tokens")
            .seeds([claims])
            .words(["exp", "nbf", "revision", "username", "quorate_cluster", "-1"])
            .run(|input| {
                let token = String::from_utf8_lossy(input);
                let _ = jwt.verify(&token);
                let signed = format!("{header}.{}", BASE64.encode(input));
                let signature = BASE64.encode(jwt.key.sign(signed.as_bytes()).unwrap());
                if let Some(login) = jwt.verify(&format!("{signed}.{signature}")) {
                    assert_eq!(jwt.verify(&jwt.sign(&login).unwrap()), Some(login));
                }
            });
    }
}
