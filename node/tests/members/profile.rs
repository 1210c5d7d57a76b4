//! CPU profiles are valid pprof files that contain the server's functions.

use std::io::{Read, Write};
use std::net::TcpStream;

use flate2::read::GzDecoder;
use rpprof::protos::{Message, Profile};

use crate::common::Server;

const PATH: &str = "/debug/pprof/profile?seconds=2";

/// Requests a profile, and returns the status and the binary body.
fn fetch_profile(url: &str) -> (String, Vec<u8>) {
    let address = url.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!("GET {PATH} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let head = response.windows(4).position(|end| end == b"\r\n\r\n").unwrap();
    let body = response.split_off(head + 4);
    (String::from_utf8(response).unwrap().split(' ').nth(1).unwrap().to_owned(), body)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_names_the_functions_that_run_and_there_is_one_at_a_time() {
    let mut server = Server::single().with("--enable-pprof");
    server.run();
    let client = server.client().await;
    let load = tokio::spawn(async move {
        loop {
            client.put("key", "value").await.unwrap();
        }
    });
    let [one, other] = [(); 2].map(|()| {
        let url = server.client_url.clone();
        tokio::task::spawn_blocking(move || fetch_profile(&url))
    });
    let mut responses = [one.await.unwrap(), other.await.unwrap()];
    load.abort();
    responses.sort();
    let [(good, profile), (bad, busy)] = responses;
    assert_eq!((good.as_str(), bad.as_str()), ("200", "500"));
    assert_eq!(busy, b"Could not enable CPU profiling: cpu profiling already in use\n");
    let mut unpacked = Vec::new();
    GzDecoder::new(&profile[..]).read_to_end(&mut unpacked).unwrap();
    let profile = Profile::decode(&unpacked[..]).unwrap();
    let name = |index: i64| profile.string_table[usize::try_from(index).unwrap()].as_str();
    let names: Vec<&str> = profile.function.iter().map(|function| name(function.name)).collect();
    assert!(names.iter().any(|name| name.contains("quorate")), "{names:#?}");
    let units: Vec<&str> = profile.sample_type.iter().map(|kind| name(kind.unit)).collect();
    assert_eq!(units, ["count", "nanoseconds"]);
    assert!(!profile.sample.is_empty() && profile.period == 10_000_000);
}

#[test]
fn there_are_no_profiles_without_the_flag() {
    let mut server = Server::single();
    server.run();
    assert_eq!(server.get(PATH), (404, "404 page not found\n".to_owned()));
}
