//! Client errors, classified by etcdctl's exit codes.

/// The error of a failed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The class of the error.
    pub exit: Exit,
    /// The message. It is empty if the error was already reported.
    pub text: String,
}

impl Failure {
    /// Creates a failure with a message.
    pub fn new(exit: Exit, text: impl Into<String>) -> Self {
        Self { exit, text: text.into() }
    }

    /// Returns the message.
    pub fn into_text(self) -> String {
        self.text
    }

    /// Marks the failure as partial if the command has done some of its work.
    #[must_use]
    pub fn partial_if(self, has_done_some: bool) -> Self {
        if has_done_some { Self { exit: Exit::Partial, ..self } } else { self }
    }

    /// Creates a failure that has already been reported.
    pub fn silent(exit: Exit) -> Self {
        Self::new(exit, "")
    }
}

/// The exit codes of etcdctl.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// The request was rejected or failed.
    Error,
    /// No endpoint can be reached.
    Connection,
    /// Interactive input is invalid or missing.
    Input,
    /// A flag has a value that is not supported.
    Feature,
    /// The server closed a stream.
    Interrupted,
    /// The output could not be written.
    Output,
    /// The command did only part of its work. etcdctl has no such code.
    Partial,
    /// The arguments are invalid.
    Arguments,
    /// Ctrl-C, when the parent process ignores `SIGINT`. Shells report the same code for the
    /// signal.
    CtrlC,
    /// Like `CtrlC`, for `SIGTERM`.
    Terminated,
    /// The exit code of a child process.
    Program(u8),
}

impl Exit {
    /// Returns the process's exit code.
    pub const fn code(self) -> u8 {
        match self {
            Self::Error => 1,
            Self::Connection => 2,
            Self::Input => 3,
            Self::Feature => 4,
            Self::Interrupted => 5,
            Self::Output => 6,
            Self::Partial => 7,
            Self::Arguments => 128,
            Self::CtrlC => 130,
            Self::Terminated => 143,
            Self::Program(code) => code,
        }
    }
}
