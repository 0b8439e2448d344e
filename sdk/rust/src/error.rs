use std::fmt;

/// A failed call. The text says what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    code: String,
    message: String,
}

impl Error {
    pub(crate) fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into() }
    }

    /// `UNREACHABLE`, `TIMEOUT`, `INVALID_ANSWER`, `INVALID_CHALLENGE`, `INVALID_ENDPOINT`, `REFUSED`, or the code of
    /// the guest agent, such as `NOT_READY` or `INVALID_ARGUMENT`.
    pub fn code(&self) -> &str {
        &self.code
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
