//! A TCP proxy that can drop its connections or alter their data while the server keeps running.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// Forwards connections until the test process exits.
pub(crate) struct Proxy {
    /// The listen address.
    pub address: String,
    connections: Arc<Mutex<Vec<TcpStream>>>,
}

impl Proxy {
    /// Forwards to this address.
    pub(crate) fn to(server: String) -> Self {
        Self::filtering(server, |_| ())
    }

    /// Passes the bytes of each read to `filter`, which may change or delay them.
    pub(crate) fn filtering(server: String, filter: fn(&mut [u8])) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let connections = Arc::new(Mutex::new(Vec::new()));
        let known = Arc::clone(&connections);
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let client = client.unwrap();
                // If the server is down, close the client's connection.
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let ends = [(&client, &server), (&server, &client)];
                for (from, to) in
                    ends.map(|(a, b)| (a.try_clone().unwrap(), b.try_clone().unwrap()))
                {
                    std::thread::spawn(move || forward(&from, &to, filter));
                }
                known.lock().unwrap().extend([client, server]);
            }
        });
        Self { address, connections }
    }

    /// Starts an HTTP proxy that routes every host to `server`, and returns its address. It accepts
    /// `CONNECT`, and forwards other requests unchanged.
    pub(crate) fn start_http_proxy(server: String) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let (mut client, mut head) = (client.unwrap(), Vec::new());
                while !head.ends_with(b"\r\n\r\n") {
                    let mut byte = [0];
                    client.read_exact(&mut byte).unwrap();
                    head.extend(byte);
                }
                let mut server = TcpStream::connect(&server).unwrap();
                if head.starts_with(b"CONNECT ") {
                    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
                } else {
                    server.write_all(&head).unwrap();
                }
                let (to_client, to_server) = (client.try_clone(), server.try_clone());
                std::thread::spawn(move || forward(&client, &to_server.unwrap(), |_| ()));
                std::thread::spawn(move || forward(&server, &to_client.unwrap(), |_| ()));
            }
        });
        address
    }

    /// Closes all current connections.
    pub(crate) fn disconnect_all(&self) {
        for connection in self.connections.lock().unwrap().drain(..) {
            connection.shutdown(Shutdown::Both).ok();
        }
    }
}

fn forward(mut from: &TcpStream, mut to: &TcpStream, filter: fn(&mut [u8])) {
    let mut buffer = [0; 8192];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        filter(&mut buffer[..length]);
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both).ok();
}
