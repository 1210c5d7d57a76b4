//! The `AWS_*` variables. Each one that the library or AWS's own tools recognize takes effect or
//! gets a warning.
//!
//! An invalid value is ignored only if that changes neither the endpoint, the identity nor the
//! encryption. Messages never quote a value.

use std::collections::HashMap;
use std::fs::{self, File};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use http::Uri;
use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use quorate_common::tls;

use super::transport::Transport;

/// The sources of credentials by precedence, each with its required and its optional variables.
const CREDENTIALS: [(&[&str], &[&str]); 5] = [
    (&[KEY_ID, SECRET_KEY], &["AWS_SESSION_TOKEN"]),
    (&[WEB_TOKEN, "AWS_ROLE_ARN"], &["AWS_ROLE_SESSION_NAME", STS_ENDPOINT]),
    (&[CONTAINER_PATH], &[]),
    (&[CONTAINER_URL, CONTAINER_TOKEN], &[]),
    (&[], &[METADATA_ENDPOINT, "AWS_IMDSV1_FALLBACK"]),
];
const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const WEB_TOKEN: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
const METADATA_ENDPOINT: &str = "AWS_METADATA_ENDPOINT";
const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
const KMS_KEY: &str = "AWS_SSE_KMS_KEY_ID";
const BUCKET_KEY: &str = "AWS_SSE_BUCKET_KEY_ENABLED";
const CUSTOMER_KEY: &str = "AWS_SSE_CUSTOMER_KEY_BASE64";
const METADATA_DISABLED: &str = "AWS_EC2_METADATA_DISABLED";

/// The standard variables that the library does not read, by the reason to give for them.
const UNSUPPORTED: [(&str, &[&str]); 7] = [
    (
        "profiles and their files are not read",
        &["AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"],
    ),
    ("use AWS_SESSION_TOKEN", &["AWS_SECURITY_TOKEN"]),
    ("use AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &["AWS_CONTAINER_AUTHORIZATION_TOKEN"]),
    (
        "use AWS_METADATA_ENDPOINT",
        &["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"],
    ),
    (
        "AWS_ENDPOINT_URL selects the endpoint",
        &[
            "AWS_USE_FIPS_ENDPOINT",
            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
            "AWS_S3_US_EAST_1_REGIONAL_ENDPOINT",
            "AWS_S3_USE_ARN_REGION",
        ],
    ),
    (
        "use AWS_CHECKSUM_ALGORITHM",
        &["AWS_REQUEST_CHECKSUM_CALCULATION", "AWS_RESPONSE_CHECKSUM_VALIDATION"],
    ),
    (
        "retries and timeouts are fixed",
        &[
            "AWS_MAX_ATTEMPTS",
            "AWS_RETRY_MODE",
            "AWS_DEFAULTS_MODE",
            "AWS_METADATA_SERVICE_NUM_ATTEMPTS",
            "AWS_METADATA_SERVICE_TIMEOUT",
        ],
    ),
];

#[derive(Default)]
pub(crate) struct Variables {
    /// The name and value of each variable that is in effect.
    active: HashMap<Key, (String, String)>,
    ca_bundle: Option<String>,
    is_metadata_disabled: bool,
    pub warnings: Vec<String>,
    /// The reasons why no request can be made safely.
    pub errors: Vec<String>,
}

impl Variables {
    /// Ignores empty values, and the newline that a mounted secret often has.
    pub(crate) fn new(environment: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut variables = Self::default();
        for (name, value) in environment {
            let value = value.trim().to_owned();
            if !name.starts_with("AWS_") || value.is_empty() {
                continue;
            }
            if name == "AWS_CA_BUNDLE" {
                variables.ca_bundle = Some(value);
            } else if name == METADATA_DISABLED {
                // If the value is unclear, it is safer not to use the instance's role.
                variables.is_metadata_disabled = boolean(&value) != Some(false);
            } else if let Some((reason, _)) = UNSUPPORTED.iter().find(|it| it.1.contains(&&*name)) {
                variables.warnings.push(format!("{name} is ignored: {reason}"));
            } else if let Ok(key) = name.to_lowercase().parse() {
                match reason_to_ignore(key, &value) {
                    Some(reason) => variables.warnings.push(format!("{name} is ignored: {reason}")),
                    None => variables.set(key, name, value),
                }
            }
        }
        variables
    }

    /// Checks the combination. The result is usable only if there are no `errors` afterward.
    pub(crate) fn configure(&mut self, bucket: &str) -> AmazonS3Builder {
        self.check_endpoint(bucket);
        self.choose_credentials();
        self.check_credentials();
        self.check_encryption();
        let mut builder = AmazonS3Builder::new().with_http_connector(self.transport());
        for (key, (name, value)) in &self.active {
            if value.contains(char::is_control) {
                self.errors.push(format!("{name} contains an invalid character"));
            }
            builder = builder.with_config(*key, value);
        }
        // The library turns this option off for the client that sends a web identity token.
        builder.with_bucket_name(bucket).with_allow_http(true)
    }

    fn check_endpoint(&mut self, bucket: &str) {
        let overrides = [(Key::S3Endpoint, Key::Endpoint), (Key::Region, Key::DefaultRegion)];
        for (specific, general) in overrides {
            if let Some((name, value)) = self.active.remove(&specific) {
                self.set(general, name, value);
            }
        }
        self.require_endpoint("AWS_ENDPOINT_URL");
        self.require("AWS_DEFAULT_REGION", is_name, "contains an invalid character");
        for name in ["AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "AWS_S3_EXPRESS"] {
            self.require(name, |value| boolean(value).is_some(), "must be true or false");
        }
        let stem = bucket.strip_suffix("--x-s3").or(bucket.strip_suffix("--xa-s3"));
        if self.is_true("AWS_S3_EXPRESS") {
            let has_zone = stem.is_some_and(|stem| stem.contains("--"));
            self.require("AWS_S3_EXPRESS", |_| has_zone, "requires a bucket NAME--ZONE--x-s3");
        } else if self.get("AWS_ENDPOINT_URL").is_some() {
            self.ignore("AWS_USE_DUALSTACK_ENDPOINT", "the endpoint is set explicitly");
        }
    }

    /// Keeps only the variables of the first complete source.
    fn choose_credentials(&mut self) {
        let mut chosen = self.is_true("AWS_SKIP_SIGNATURE").then_some("AWS_SKIP_SIGNATURE");
        for (name, other) in [(KEY_ID, SECRET_KEY), (SECRET_KEY, KEY_ID)] {
            if chosen.is_none()
                && self.get(other).is_none()
                && self.active.remove(&key(name)).is_some()
            {
                self.errors.push(format!("{name} requires {other}"));
            }
        }
        for (required, optional) in CREDENTIALS {
            let reason = match (chosen, required.iter().find(|name| self.get(name).is_none())) {
                (Some(chosen), _) => format!("{chosen} takes precedence"),
                (None, Some(missing)) => format!("it requires {missing}"),
                (None, None) => {
                    chosen = required.first().copied();
                    continue;
                }
            };
            required.iter().chain(optional).for_each(|name| self.ignore(name, &reason));
        }
        if chosen.is_none() && self.is_metadata_disabled {
            self.errors.push(format!("{METADATA_DISABLED} requires other credentials"));
        }
    }

    /// With these values, the request for credentials fails.
    fn check_credentials(&mut self) {
        self.require_endpoint(STS_ENDPOINT);
        let rule = "must be an https:// URL: web identity tokens are sent only over HTTPS";
        self.warn_unless(STS_ENDPOINT, |url| !is_plain_http(url), rule);
        for name in [CONTAINER_URL, METADATA_ENDPOINT] {
            self.warn_unless(name, is_url, "must be an http:// or https:// URL");
        }
        self.warn_unless(CONTAINER_PATH, |path| path.starts_with('/'), "must start with /");
        for name in [WEB_TOKEN, CONTAINER_TOKEN] {
            self.warn_unless(name, |path| File::open(path).is_ok(), "must name a readable file");
        }
        // The library copies the file into a header.
        let is_one_line = |path: &str| !fs::read(path).is_ok_and(|token| token.contains(&b'\n'));
        self.warn_unless(CONTAINER_TOKEN, is_one_line, "must name a file without a newline");
    }

    fn check_encryption(&mut self) {
        if self.get(ENCRYPTION).is_none() && self.get(KMS_KEY).is_some() {
            self.warnings.push(format!("{KMS_KEY} is set, so {ENCRYPTION} defaults to aws:kms"));
            self.set(key(ENCRYPTION), ENCRYPTION.to_owned(), "aws:kms".to_owned());
        }
        let needs_kms = format!("requires {ENCRYPTION}=aws:kms");
        match self.get(ENCRYPTION) {
            Some("aws:kms" | "aws:kms:dsse") => {}
            // The server decides whether to reject the key.
            Some("AES256") => self.warn_unless(KMS_KEY, |_| false, &needs_kms),
            Some("sse-c") | None => {
                self.ignore(KMS_KEY, &format!("it {needs_kms}"));
                self.ignore(BUCKET_KEY, &format!("it {needs_kms}"));
            }
            Some(_) => self
                .errors
                .push(format!("{ENCRYPTION} must be AES256, aws:kms, aws:kms:dsse or sse-c")),
        }
        if self.get(ENCRYPTION) != Some("sse-c") {
            // Implying sse-c would make the objects unreadable that were uploaded without it.
            self.ignore(CUSTOMER_KEY, &format!("it requires {ENCRYPTION}=sse-c"));
        } else if self.get(CUSTOMER_KEY).is_none_or(|key| BASE64_STANDARD.decode(key).is_err()) {
            self.errors.push(format!("{ENCRYPTION} requires a Base64 key in {CUSTOMER_KEY}"));
        }
    }

    fn transport(&mut self) -> Transport {
        let trusted = self.ca_bundle.as_ref().map(Into::into);
        let tls = tls::client::Client::new(tls::Options { trusted, ..Default::default() }, b"");
        Transport::new(tls.map(Arc::new).map_err(|reason| {
            let Some(path) = &self.ca_bundle else {
                return "the system has no trusted CAs: set AWS_CA_BUNDLE".to_owned();
            };
            let reason = format!("AWS_CA_BUNDLE: {}", reason.replacen(path, "the file", 1));
            match self.get("AWS_ENDPOINT_URL").is_some_and(is_plain_http) {
                true => self.warnings.push(reason.clone()),
                false => self.errors.push(reason.clone()),
            }
            reason
        }))
    }

    fn set(&mut self, key: Key, name: String, value: String) {
        if let Some((other, _)) = self.active.get(&key).filter(|(_, other)| *other != value) {
            self.warnings.push(format!("{other} is ignored: {name} takes precedence"));
        }
        self.active.insert(key, (name, value));
    }

    /// Returns the value of a variable, or of its alias.
    fn get(&self, name: &str) -> Option<&str> {
        self.active.get(&key(name)).map(|(_, value)| &value[..])
    }

    fn is_true(&self, name: &str) -> bool {
        self.get(name).and_then(boolean) == Some(true)
    }

    fn ignore(&mut self, name: &str, reason: &str) {
        let removed = self.active.remove(&key(name));
        self.warnings.extend(removed.map(|(name, _)| format!("{name} is ignored: {reason}")));
    }

    fn require(&mut self, name: &str, is_valid: impl Fn(&str) -> bool, rule: &str) {
        self.errors.extend(self.violation(name, is_valid, rule));
    }

    fn require_endpoint(&mut self, name: &str) {
        let rule = "must be an http:// or https:// URL without credentials or a query";
        self.require(name, |url| is_url(url) && !url.contains(['@', '?', '#']), rule);
    }

    fn warn_unless(&mut self, name: &str, is_valid: impl Fn(&str) -> bool, rule: &str) {
        self.warnings.extend(self.violation(name, is_valid, rule));
    }

    fn violation(&self, name: &str, is_valid: impl Fn(&str) -> bool, rule: &str) -> Option<String> {
        let (name, value) = self.active.get(&key(name))?;
        (!is_valid(value)).then(|| format!("{name} {rule}"))
    }
}

/// Returns why a variable has no effect, whatever the others are.
fn reason_to_ignore(setting: Key, value: &str) -> Option<&'static str> {
    use ClientConfigKey::{
        AllowHttp, AllowInvalidCertificates, DefaultContentType, NoSystemCertificates,
        ProxyExcludes, ProxyUrl,
    };
    let unless_boolean = boolean(value).is_none().then_some("it must be true or false");
    match setting {
        Key::Bucket => Some("the URL names the bucket"),
        Key::CopyIfNotExists
        | Key::ConditionalPut
        | Key::DisableTagging
        | Key::DisableBulkDelete => Some("an archive does not use that feature"),
        Key::Checksum => value.parse::<Checksum>().err().map(|()| "it must be SHA256 or CRC64NVME"),
        Key::RequestPayer if value.eq_ignore_ascii_case("requester") => None,
        Key::RequestPayer
        | Key::ImdsV1Fallback
        | Key::UseDualstackEndpoint
        | Key::UnsignedPayload
        | Key::SkipSignature => unless_boolean,
        Key::Encryption(_) if setting == key(BUCKET_KEY) => unless_boolean,
        Key::Client(DefaultContentType) => None,
        Key::Client(AllowHttp) if boolean(value) == Some(true) => None,
        Key::Client(AllowHttp) => Some("the endpoint's URL selects HTTP or HTTPS"),
        Key::Client(ProxyUrl | ProxyExcludes) => Some("use HTTPS_PROXY and NO_PROXY"),
        Key::Client(AllowInvalidCertificates | NoSystemCertificates) => Some("use AWS_CA_BUNDLE"),
        Key::Client(_) => Some("the HTTP client does not have that option"),
        _ => None,
    }
}

/// The library does not export the type of its encryption keys, so keys are found by name.
fn key(name: &str) -> Key {
    name.to_lowercase().parse().expect("the library recognizes this variable")
}

fn boolean(text: &str) -> Option<bool> {
    match &text.to_lowercase()[..] {
        "1" | "true" | "on" | "yes" | "y" => Some(true),
        "0" | "false" | "off" | "no" | "n" => Some(false),
        _ => None,
    }
}

pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

fn is_url(text: &str) -> bool {
    text.parse().is_ok_and(|uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")))
}

fn is_plain_http(url: &str) -> bool {
    url.parse().is_ok_and(|uri: Uri| uri.scheme_str() == Some("http"))
}
