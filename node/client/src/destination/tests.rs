//! S3 requests against mock servers. Every endpoint, also for credentials, is on loopback.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use std::{io, thread};

use rustix::io::Errno;

use super::{Bucket, Variables, is_transient};

const KEYS: &str = "ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b";
const OK: (u16, &str) = (200, "");

/// Returns the address of a server, and the heads of its requests.
fn serve(
    respond: impl Fn(&str) -> (u16, &'static str) + Send + 'static,
) -> (String, Receiver<String>) {
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            let (status, body) = respond(&request);
            sender.send(request).ok();
            let headers = format!("ETag: 1\r\nConnection: close\r\nContent-Length: {}", body.len());
            write!(&stream, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").ok();
        }
    });
    (address, requests)
}

/// `settings` are variables without `AWS_`, in which `HOST` stands for the address.
fn bucket(address: &str, settings: &str) -> Bucket {
    let settings = format!("ENDPOINT_URL=http://HOST METADATA_ENDPOINT=http://HOST {settings}");
    let variables = settings.split(' ').filter_map(|setting| setting.split_once('='));
    let variables =
        variables.map(|(name, value)| (format!("AWS_{name}"), value.replace("HOST", address)));
    Bucket::new("b/p", 0, Variables::new(variables)).unwrap()
}

async fn put(bucket: &Bucket) -> io::Result<()> {
    bucket.put("x", "".into()).await
}

#[tokio::test]
async fn only_errors_that_can_pass_are_transient() {
    for (response, expected) in [
        ((503, ""), true),
        ((429, ""), true),
        ((408, ""), true),
        ((400, "<Code>RequestTimeout"), true),
        ((400, "<Code>ExpiredToken"), false),
        ((403, ""), false),
        ((404, "<Code>NoSuchBucket"), false),
        ((301, ""), false),
    ] {
        for credentials in [KEYS, ""] {
            let bucket = bucket(&serve(move |_| response).0, credentials);
            let errors = [
                put(&bucket).await.err(),
                bucket.get("x").await.err(),
                bucket.list("").await.err(),
            ];
            assert_eq!(errors.map(|it| is_transient(&it.unwrap())), [expected; 3], "{response:?}");
        }
    }
    for (scheme, response, expected) in [("http", "", true), ("https", "not TLS", false)] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        thread::spawn(move || {
            let mut stream = listener.accept()?.0;
            stream.read(&mut [0; 8192]).and_then(|_| stream.write_all(response.as_bytes()))
        });
        let bucket = bucket(&address, &format!("{KEYS} ENDPOINT_URL={scheme}://HOST"));
        assert_eq!(is_transient(&put(&bucket).await.unwrap_err()), expected, "{scheme}");
    }
    assert!(is_transient(&Errno::STALE.into()) && !is_transient(&Errno::ACCESS.into()));
}

#[tokio::test]
async fn an_error_keeps_its_whole_code() {
    let body = "<Error><Code>KMS.DisabledException</Code><Message>hunter2</Message></Error>";
    let error = put(&bucket(&serve(move |_| (400, body)).0, KEYS)).await.unwrap_err().to_string();
    assert!(error.ends_with("KMS.DisabledException") && !error.contains("hunter2"), "{error}");
}

#[tokio::test]
async fn a_dropped_upload_resets_its_connection() {
    // The first fits into the socket's buffers, and the second does not.
    for size in [1 << 10, 16 << 20] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bucket = bucket(&listener.local_addr().unwrap().to_string(), KEYS);
        let upload = tokio::spawn(async move { bucket.put("x", vec![0; size].into()).await });
        let stream = listener.accept().await.unwrap().0;
        stream.peek(&mut [0]).await.unwrap();
        upload.abort();
        let failed = stream.ready(tokio::io::Interest::ERROR);
        tokio::time::timeout(Duration::from_secs(20), failed).await.unwrap().unwrap();
        let kind = stream.take_error().unwrap().unwrap().kind();
        assert!(matches!(kind, ErrorKind::ConnectionReset | ErrorKind::BrokenPipe), "{kind}");
    }
}

#[tokio::test]
async fn uploads_have_a_checksum_only_if_the_server_requires_one() {
    for (is_locked, expected_requests) in [(false, 3), (true, 4)] {
        let (address, requests) = serve(move |request| {
            if request.contains("x-amz-checksum-sha256:") == is_locked { OK } else { (400, "") }
        });
        let bucket = bucket(&address, KEYS);
        for _ in 0..3 {
            put(&bucket).await.unwrap();
        }
        assert_eq!(requests.try_iter().count(), expected_requests);
    }
}

#[tokio::test]
async fn a_variable_without_effect_is_named_and_an_unusable_one_prevents_requests() {
    let ignored = "BUCKET TIMEOUT PROXY_URL ALLOW_HTTP ALLOW_INVALID_CERTIFICATES USER_AGENT \
        CHECKSUM_ALGORITHM CONDITIONAL_PUT COPY_IF_NOT_EXISTS DISABLE_TAGGING DISABLE_BULK_DELETE \
        REQUEST_PAYER UNSIGNED_PAYLOAD SKIP_SIGNATURE USE_DUALSTACK_ENDPOINT IMDSV1_FALLBACK \
        ROLE_ARN ROLE_SESSION_NAME ENDPOINT_URL_STS CONTAINER_CREDENTIALS_FULL_URI CA_BUNDLE \
        SSE_BUCKET_KEY_ENABLED SSE_CUSTOMER_KEY_BASE64 PROFILE SHARED_CREDENTIALS_FILE \
        USE_FIPS_ENDPOINT CONTAINER_AUTHORIZATION_TOKEN EC2_METADATA_SERVICE_ENDPOINT";
    let unusable = "ENDPOINT_URL_S3 REGION SERVER_SIDE_ENCRYPTION S3_EXPRESS SESSION_TOKEN \
        VIRTUAL_HOSTED_STYLE_REQUEST SSE_KMS_KEY_ID";
    let (address, requests) = serve(|_| OK);
    for (names, works) in [(ignored, true), (unusable, false)] {
        for name in names.split(' ') {
            let bucket = bucket(&address, &format!("{KEYS} {name}=hunter2\n?"));
            let warnings = bucket.warnings.concat();
            assert!(warnings.contains(name) && !warnings.contains("hunter2"), "{name}: {warnings}");
            assert_eq!(
                [put(&bucket).await.is_ok(), requests.try_recv().is_ok()],
                [works; 2],
                "{name}"
            );
        }
    }
    for (settings, name) in [
        ("ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY"),
        ("EC2_METADATA_DISABLED=true", "AWS_EC2_METADATA_DISABLED"),
        ("SERVER_SIDE_ENCRYPTION=sse-c", "AWS_SSE_CUSTOMER_KEY_BASE64"),
        ("WEB_IDENTITY_TOKEN_FILE=/dev/null ROLE_ARN=r ENDPOINT_URL_STS=http://HOST", "URL_STS"),
    ] {
        let bucket = bucket(&address, settings);
        let error = put(&bucket).await.unwrap_err();
        assert!(bucket.warnings.concat().contains(name) && error.to_string().contains(name));
        assert!(!is_transient(&error) && requests.try_recv().is_err(), "{name}");
    }
    let token = "CONTAINER_CREDENTIALS_FULL_URI=http://HOST \
        CONTAINER_AUTHORIZATION_TOKEN_FILE=Cargo.toml";
    assert!(bucket(&address, token).warnings.concat().contains("a file without a newline"));
}

#[tokio::test]
async fn role_credentials_over_http_and_a_kms_key_take_effect() {
    let credentials = r#"{"AccessKeyId": "a", "SecretAccessKey": "b", "Token": "temporary",
        "Expiration": "2100-01-01T00:00:00Z"}"#;
    let (address, requests) =
        serve(move |request| (200, if request.contains("/role ") { credentials } else { "role" }));
    let container = "CONTAINER_CREDENTIALS_FULL_URI=http://HOST/role \
        CONTAINER_AUTHORIZATION_TOKEN_FILE=/dev/null";
    for (settings, first, header) in [
        ("", "PUT /latest/api/token", "x-amz-security-token: temporary"),
        ("EC2_METADATA_DISABLED=false", "PUT /latest/api/token", "token: temporary"),
        (&format!("{KEYS} EC2_METADATA_DISABLED=true"), "PUT /b/p/x", "Credential=a/"),
        (container, "GET /role", "x-amz-security-token: temporary"),
        (&format!("{KEYS} SSE_KMS_KEY_ID=k"), "PUT /b/p/x", "aws-kms-key-id: k"),
    ] {
        put(&bucket(&address, settings)).await.unwrap();
        let requests: String = requests.try_iter().collect();
        assert!(requests.starts_with(first) && requests.contains(header), "{requests}");
    }
}
