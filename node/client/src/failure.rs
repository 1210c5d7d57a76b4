//! Client errors, classified by etcdctl's exit codes.

/// Why a command has failed. The text is empty if the error was printed already.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The class of the error.
    pub exit: Exit,
    /// The message. It is empty if the error was already reported.
    pub text: String,
}

impl Failure {
    /// A failure with an error text.
    pub fn new(exit: Exit, text: impl Into<String>) -> Self {
        Self { exit, text: text.into() }
    }

    /// The error text alone.
    pub fn into_text(self) -> String {
        self.text
    }

    /// An error that was already reported.
    pub fn silent(exit: Exit) -> Self {
        Self::new(exit, "")
    }
}

/// The exit codes of etcdctl.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// The request was refused or could not be carried out.
    Error,
    /// No endpoint can be reached.
    Connection,
    /// A typed line is invalid or missing.
    Input,
    /// A flag has a value that is not supported.
    Feature,
    /// The server has ended a stream.
    Interrupted,
    /// The output could not be written.
    Output,
    /// The arguments are invalid.
    Arguments,
    /// Ctrl-C, in a program whose starter ignores that signal. Shells show the same for the signal.
    CtrlC,
    /// The same for `SIGTERM`.
    Terminated,
    /// The code of the program that was run.
    Program(u8),
}

impl Exit {
    /// The number that the process ends with.
    pub const fn code(self) -> u8 {
        match self {
            Self::Error => 1,
            Self::Connection => 2,
            Self::Input => 3,
            Self::Feature => 4,
            Self::Interrupted => 5,
            Self::Output => 6,
            Self::Arguments => 128,
            Self::CtrlC => 130,
            Self::Terminated => 143,
            Self::Program(code) => code,
        }
    }
}
