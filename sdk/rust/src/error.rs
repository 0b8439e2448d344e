use std::fmt;

/// A failed call. The text says what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    code: String,
    message: String,
    pub(crate) kms_code: Option<String>,
}

impl Error {
    pub(crate) fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into(), kms_code: None }
    }

    /// `UNREACHABLE`, `TIMEOUT`, `INVALID_ANSWER`, `INVALID_CHALLENGE`, `INVALID_ENDPOINT`, `INVALID_SIGNATURE`,
    /// `REFUSED`, or the code of the guest agent, such as `NOT_READY` or `INVALID_ARGUMENT`.
    pub fn code(&self) -> &str {
        &self.code
    }

    /// The code with which the KMS refused the agent, such as `MEASUREMENT_NOT_FOUND`. `None` if the agent names none.
    pub fn kms_code(&self) -> Option<&str> {
        self.kms_code.as_deref()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
