//! A cluster that serves without a command.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use tonic::transport::{Channel, Endpoint};

use crate::chaos;

pub(crate) struct Served {
    process: Child,
    pub urls: Vec<String>,
    faults: Arc<Mutex<String>>,
}

impl Served {
    pub(crate) fn start(flags: &str) -> Self {
        let mut process = chaos(flags).stdout(Stdio::piped()).spawn().expect("the binary exists");
        let (mut stdout, mut line) =
            (BufReader::new(process.stdout.take().expect("it is piped")), String::new());
        stdout.read_line(&mut line).expect("it prints the endpoints");
        let faults = Arc::new(Mutex::new(String::new()));
        let printed = Arc::clone(&faults);
        thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                *printed.lock().expect("no thread panics with it") += &(line + "\n");
            }
        });
        let (_, urls) = line.trim().rsplit_once('=').expect("it prints the endpoints");
        Self { process, urls: urls.split(',').map(str::to_owned).collect(), faults }
    }

    /// Returns what it has printed after the endpoints.
    pub(crate) fn faults(&self) -> String {
        self.faults.lock().expect("no thread panics with it").clone()
    }

    pub(crate) fn channel(&self, member: usize) -> Channel {
        Endpoint::from_shared(self.urls[member].clone()).expect("it is a URL").connect_lazy()
    }

    pub(crate) fn socket(&self, request: &[u8]) -> TcpStream {
        let mut socket = TcpStream::connect(&self.urls[0]["http://".len()..]).expect("it listens");
        socket.set_read_timeout(Some(Duration::from_secs(180))).expect("the timeout is valid");
        socket.write_all(request).expect("the buffer is empty");
        socket
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
