//! Key files as people save them, and errors that must not reveal a secret.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::certificates::issue::Keys;
use crate::certificates::table::{Files, Shape};
use crate::common::etcd::free_address;
use crate::common::tls::{members, secure};
use crate::common::{Server, quorate, run_to_exit};

/// Asserts that no part of a key appears in `output`, as text or as a list of bytes.
#[track_caller]
fn assert_hidden(key: &str, output: &str) {
    let lines = key.lines().filter(|line| !line.starts_with('-'));
    for part in lines.flat_map(|line| line.as_bytes().chunks_exact(16)) {
        let (text, numbers) = (str::from_utf8(part).unwrap(), format!("{part:?}"));
        let numbers = numbers.trim_matches(['[', ']']);
        assert!(!output.contains(text) && !output.contains(numbers), "{output}");
    }
}

fn failure(words: &[&str]) -> String {
    let mut command = quorate();
    command.args(words);
    let (code, output) = run_to_exit(command);
    assert_ne!(code, Some(0), "{output}");
    output
}

/// Passes `value` to each kind of flag that takes a PEM file, and returns the errors.
fn errors_for(value: &str) -> Vec<String> {
    let shape = Shape::named("plain");
    let files = Files::new(shape, std::slice::from_ref(shape));
    let flags = [files.flags(""), files.flags("peer-")].concat();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut errors = Vec::new();
    for flag in [
        "key-file",
        "peer-key-file",
        "cert-file",
        "trusted-ca-file",
        "client-crl-file",
        "auth-token=jwt,sign-method=ES256,priv-key",
        "auth-token=jwt,sign-method=ES256,pub-key",
    ] {
        let server = members(1, &flags).remove(0).with_instead(&format!("--{flag}={value}"));
        errors.push(server.run_expecting_failure().1);
    }
    let (key, address) = (format!("--key={value}"), free_address());
    let tls = ["--endpoints", &address, "--cacert", &files.ca, "--cert", &files.cert, &key];
    errors.push(failure(&[&["ctl", "--debug", "get", "k"], &tls[..]].concat()));
    errors.push(failure(&[&["grpc-proxy", "start", "--listen-addr", &address], &tls[..]].concat()));
    errors
}

#[test]
fn a_malformed_key_file_is_explained_but_not_quoted() {
    let key = &Shape::named("plain").key;
    for (text, cause) in [
        (key.replace('\n', "\\n"), "line 1: invalid PEM: -----BEGIN and its label"),
        (key.replace('\n', " "), "line 1: invalid PEM: -----END is missing"),
        (key.replacen('\n', "", 1), "five dashes"),
        (key.replacen("\nM", "\n?", 1), "base64"),
        (key[..150].to_owned(), "END is missing"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, text).unwrap();
        let path = file.path().to_str().unwrap();
        for error in errors_for(path) {
            assert!(error.contains(cause) && error.contains(path), "{cause}: {error}");
            assert_hidden(key, &error);
        }
        assert_hidden(key, &failure(&["--config-file", path]));
    }
}

#[test]
fn a_key_given_in_place_of_its_path_is_not_quoted() {
    let key = &Shape::named("plain").key;
    for value in [key.clone(), BASE64_STANDARD.encode(key)] {
        for error in errors_for(&value) {
            assert!(error.contains("expected the path"), "{error}");
            assert_hidden(&value, &error);
        }
    }
    // As a separate argument, it looks like a flag.
    assert_hidden(key, &failure(&["--key-file", key]));
    assert_hidden(key, &failure(&["ctl", "put", "k", key]));
    assert_hidden(key, &failure(&["grpc-proxy", "start", "--key", key]));
}

#[test]
fn a_misplaced_password_is_not_quoted() {
    let mut errors = Vec::new();
    for text in ["ETCD_DISCOVERY_PASSWORD=hunter2", "{password:hunter2, password:hunter2}"] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, text).unwrap();
        errors.push(failure(&["--config-file", file.path().to_str().unwrap()]));
    }
    for value in ["hunter2", "jwt,hunter2", "jwt,sign-method=HS256,priv-key=hunter2"] {
        errors.push(
            Server::single().with(&format!("--auth-token={value}")).run_expecting_failure().1,
        );
    }
    for flag in ["-password=hunter2", "-uroot:hunter2", "---password=hunter2", "-phunter2"] {
        errors.push(failure(&["ctl", "version", flag]));
    }
    for line in [
        "ctl --cacert --user root:hunter2 get a",
        "ctl --user --password hunter2 get a",
        "ctl --user root --password= hunter2 get a",
        "ctl -password hunter2 get a",
        "ctl \u{2014}user=root:hunter2 get a",
    ] {
        errors.push(failure(&line.split(' ').collect::<Vec<_>>()));
    }
    for without_value in ["--rev", "--order", "--dial-timeout"] {
        errors.push(failure(&["ctl", "get", "k", without_value, "--password=hunter2"]));
    }
    let endpoints = format!("--endpoints=http://ann:hunter2@{}", free_address());
    errors.push(failure(&["ctl", "--debug", &endpoints, "get"]));
    for error in errors {
        assert!(!error.is_empty() && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn an_endless_file_is_rejected() {
    assert!(failure(&["--config-file", "/dev/zero"]).contains("larger than 64 MiB"));
}

#[test]
fn pem_files_work_as_people_save_them() {
    let shapes = ["plain", "intermediate"].map(|name| Shape::named(name).clone());
    let files = Files::new(&shapes[1], &shapes);
    let [cert, key, ca] = files.flags("");
    let mut server = members(1, &[&cert, &key, &ca, "--peer-auto-tls"]).remove(0);
    server.run();
    let get = |save: fn(&str) -> Vec<u8>| {
        let (saved, mut command) = (Files::new(&shapes[1], &shapes), quorate());
        command.args(["ctl", "--endpoints", &secure(&server.client_url), "get", "k"]);
        for (flag, path) in
            [("--cacert", &saved.ca), ("--cert", &saved.cert), ("--key", &saved.key)]
        {
            fs::write(path, save(&fs::read_to_string(path).unwrap())).unwrap();
            command.args([flag, path]);
        }
        run_to_exit(command)
    };
    let accepted: [fn(&str) -> Vec<u8>; 11] = [
        |pem| pem.replace('\n', "\r\n").into(),
        |pem| pem.replace('\n', "\r").into(),
        |pem| pem.replace('\n', "\t\n\n").into(),
        |pem| pem.replace('\n', "\n  ").replace("  -----", "-----").into(),
        |pem| format!("0 s:CN = NOT ENCRYPTED\n{pem}").into(),
        |pem| [b"Bag Attributes\n    friendlyName: Schl\xfcssel\n", pem.as_bytes()].concat(),
        |pem| format!("#{}\n{pem}", pem.replace('\n', "\n#")).into(),
        |pem| pem.replace("PRIVATE", "RSA PRIVATE").into(),
        |pem| pem.replace("PRIVATE", "ECDSA PRIVATE").into(),
        |pem| format!("\u{feff}{pem}").into(),
        |pem| format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    for (index, save) in accepted.into_iter().enumerate() {
        assert_eq!(get(save), (Some(0), String::new()), "variant {index}");
    }
    let assert_rejected = |save, cause| {
        let (code, text) = get(save);
        assert!(code != Some(0) && text.contains(cause), "{cause}: {text}");
    };
    let misplaced = "line 1: invalid PEM: -----BEGIN must start its line";
    assert_rejected(|pem| format!("  {}", pem.replace('\n', "\n  ")).into(), misplaced);
    assert_rejected(|pem| pem.replace("-----BEGIN", "# -----BEGIN").into(), "no certificate");
    assert_rejected(
        |pem| pem.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        "no certificate",
    );
}

#[test]
fn a_jwt_key_that_cannot_work_is_rejected_before_any_data_is_written() {
    let (mut keys, file) = (Keys::default(), tempfile::NamedTempFile::new().unwrap());
    for (method, key, required) in [
        ("RS256", "p256", "RSA"),
        ("RS256", "rsa1024", "2048"),
        ("PS512", "ed25519", "RSA"),
        ("ES256", "p384", "P-256"),
        ("ES384", "rsa2048", "P-384"),
        ("ES512", "p256", "P-521"),
        ("EdDSA", "p256", "Ed25519"),
    ] {
        for (option, pem) in [("pub-key", keys.public_pem(key)), ("priv-key", keys.pem(key))] {
            fs::write(&file, pem).unwrap();
            let path = file.path().display();
            let flag = format!("--auth-token=jwt,sign-method={method},{option}={path}");
            let mut server = Server::single().with(&flag);
            server.start();
            assert_eq!(server.wait_for_exit().code(), Some(1));
            assert!(server.log().contains(required) && !server.data.exists(), "{flag}: {key}");
        }
    }
}
