//! A pseudo-terminal, to read a command's prompts and type input.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use rustix::fs::{Mode, open};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, tcgetattr};

use super::SOON;

/// Both ends of a terminal.
pub(crate) struct Terminal {
    keyboard: File,
    program: OwnedFd,
    shown: Receiver<Vec<u8>>,
    /// All output so far.
    pub screen: String,
}

impl Terminal {
    pub(crate) fn new() -> Self {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY;
        let user = openpt(flags).unwrap();
        grantpt(&user).unwrap();
        unlockpt(&user).unwrap();
        let program =
            open(ptsname(&user, Vec::new()).unwrap(), flags.into(), Mode::empty()).unwrap();
        let keyboard = File::from(user);
        let mut output = keyboard.try_clone().unwrap();
        let (sender, shown) = channel();
        // The read fails once the command's end of the terminal is closed.
        std::thread::spawn(move || {
            let mut bytes = [0; 256];
            while let Ok(length) = output.read(&mut bytes) {
                sender.send(bytes[..length].to_vec()).ok();
            }
        });
        Self { keyboard, program, shown, screen: String::new() }
    }

    /// Starts a command attached to the terminal.
    pub(crate) fn start(&self, mut command: Command) -> Child {
        let end = || Stdio::from(self.program.try_clone().unwrap());
        command.stdin(end()).stdout(end()).stderr(end()).spawn().unwrap()
    }

    /// Waits until the screen ends with this.
    pub(crate) fn wait(&mut self, text: &str) {
        while !self.screen.ends_with(text) {
            let Ok(bytes) = self.shown.recv_timeout(SOON) else {
                panic!("waited for {text:?} after {:?}", self.screen);
            };
            self.screen.push_str(&String::from_utf8_lossy(&bytes));
        }
    }

    /// Types these keys.
    pub(crate) fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).unwrap();
    }

    /// Returns whether echo is enabled.
    pub(crate) fn has_echo(&self) -> bool {
        tcgetattr(&self.program).unwrap().local_modes.contains(LocalModes::ECHO)
    }
}
