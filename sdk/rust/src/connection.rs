//! Calls of the guest agent: JSON over HTTP.

use crate::address::{Address, USE_SOCKET};
use crate::answer::Answer;
use crate::{Error, idle};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// Evidence takes the hardware up to a few seconds.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Between attempts to reach an agent that does not listen yet.
const PAUSE: Duration = Duration::from_millis(100);
/// Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long.
const MAX_ANSWER: usize = (4 * 50 + 32) * 1024 * 1024;
/// Bytes of one read, and of the start of an answer in which its headers are looked for.
const CHUNK: usize = 16 * 1024;

#[derive(Debug, Clone)]
pub(crate) struct Connection {
    endpoint: Option<String>,
    pub(crate) timeout: Duration,
}

impl Connection {
    pub(crate) fn new(endpoint: Option<&str>) -> Result<Self, Error> {
        Address::find(endpoint)?;
        Ok(Self { endpoint: endpoint.map(str::to_owned), timeout: TIMEOUT })
    }

    /// One call, such as `/GetKey`.
    pub(crate) fn call(&self, path: &'static str, fields: &[(&str, Value)]) -> Result<Answer, Error> {
        let fields: BTreeMap<_, _> = fields.iter().map(|(name, value)| (name, value)).collect();
        let message = serde_json::to_string(&fields).expect("names are texts, so JSON can have them");
        let address = Address::find(self.endpoint.as_deref())?;
        let (status, body) = exchange(&address, path, &message, self.timeout)?;
        let body = if body.is_empty() { Some(Value::Null) } else { serde_json::from_str(&body).ok() };
        match body {
            Some(body) if status == 200 => Ok(Answer::new(path, body)),
            Some(body) => Err(refusal(path, status, &Answer::new(path, body))),
            None if status == 404 => Err(Error::new("REFUSED", explain_404(&address, path, self.timeout))),
            None if status < 500 => Err(invalid(
                path,
                &format!("status {status} and no JSON, so this may be another service. {USE_SOCKET}"),
            )),
            None => Err(invalid(path, &format!("status {status} and no JSON"))),
        }
    }
}

/// On its socket, no agent answers 404 for a path without a version.
fn explain_404(address: &Address, path: &str, timeout: Duration) -> String {
    if !path.starts_with("/v1/") || matches!(exchange(address, "/Version", "{}", timeout), Ok((404, _))) {
        return format!("this address is not the guest agent's socket: it has no {path}. {USE_SOCKET}");
    }
    format!("the guest agent is too old for this call: it has no {path}")
}

fn refusal(path: &str, status: u16, answer: &Answer) -> Error {
    let code = answer.text("code").unwrap_or_else(|_| "REFUSED".to_owned());
    let mut error = Error::new(&code, answer.text("error").unwrap_or_else(|_| format!("{path}: status {status}")));
    error.kms_code = answer.optional_text("kms_code").unwrap_or_default();
    error
}

fn invalid(path: &str, what: &str) -> Error {
    Error::new("INVALID_ANSWER", format!("the guest agent answered {path} with {what}"))
}

fn exchange(address: &Address, path: &str, body: &str, timeout: Duration) -> Result<(u16, String), Error> {
    // An event is never repeated, since it may have been measured. So it risks no connection that the agent is closing.
    let is_repeatable = path != "/EmitEvent";
    let mut answer = post(address, path, body, timeout, is_repeatable);
    if is_repeatable && answer.as_ref().is_err_and(broke_off) {
        answer = post(address, path, body, timeout, false);
    }
    let answer = answer.map_err(|cause| match cause.kind() {
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => {
            Error::new("TIMEOUT", format!("the guest agent did not answer {path} in {timeout:?}"))
        }
        io::ErrorKind::InvalidData => invalid(path, &format!("more than {MAX_ANSWER} bytes")),
        _ => Error::new("UNREACHABLE", address.explain(&cause)),
    })?;
    split(&answer).ok_or_else(|| invalid(path, "something else than HTTP"))
}

/// Speaks HTTP/1.0, in which no answer has chunks. Without `may_reuse`, the request has a new connection to itself.
fn post(address: &Address, path: &str, body: &str, timeout: Duration, may_reuse: bool) -> io::Result<Vec<u8>> {
    // A connection to a URL can die unnoticed.
    let (host, prefix, file) = match address {
        Address::Unix(socket) => ("localhost", "", idle::socket_file(socket).filter(|_| may_reuse)),
        Address::Http { host, prefix } => (host.as_str(), prefix.as_str(), None),
    };
    let shared = file.as_ref().and_then(|file| idle::take(file).or_else(|| idle::connect(file)));
    let (length, connection) = (body.len(), if shared.is_some() { "keep-alive" } else { "close" });
    let request = format!(
        "POST {prefix}{path} HTTP/1.0\r\nHost: {host}\r\nConnection: {connection}\r\n\
         Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    let Some((file, mut stream)) = file.zip(shared) else {
        let (mut stream, deadline) = open_when_there(address, timeout)?;
        return talk(&mut *stream, request.as_bytes(), deadline);
    };
    let answer = talk(&mut stream, request.as_bytes(), Instant::now() + timeout)?;
    if kept_length(&answer) == Some(answer.len()) {
        idle::keep(file, stream);
    }
    Ok(answer)
}

/// Whether the agent has closed an idle connection or was restarted. A new connection then reaches it at once.
fn broke_off(cause: &io::Error) -> bool {
    matches!(cause.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}

trait Stream: Read + Write {
    fn set_timeout(&self, timeout: Duration) -> io::Result<()>;
}

impl Stream for UnixStream {
    fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.set_read_timeout(Some(timeout))?;
        self.set_write_timeout(Some(timeout))
    }
}

impl Stream for TcpStream {
    fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.set_read_timeout(Some(timeout))?;
        self.set_write_timeout(Some(timeout))
    }
}

/// After a reboot Docker starts containers in any order, and the agent's container may restart at any time.
/// Gives the deadline of the call too, which begins after that wait.
fn open_when_there(address: &Address, timeout: Duration) -> io::Result<(Box<dyn Stream>, Instant)> {
    let until = Instant::now() + timeout;
    loop {
        let deadline = Instant::now() + timeout;
        match open(address, timeout) {
            Err(cause) if address.is_awaited(&cause) && Instant::now() < until => std::thread::sleep(PAUSE),
            opened => return Ok((opened?, deadline)),
        }
    }
}

fn open(address: &Address, timeout: Duration) -> io::Result<Box<dyn Stream>> {
    let host = match address {
        Address::Unix(path) => return Ok(Box::new(UnixStream::connect(path)?)),
        Address::Http { host, .. } => host,
    };
    let mut failure = io::Error::from(io::ErrorKind::NotFound);
    for address in host.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(cause) => failure = cause,
        }
    }
    Err(failure)
}

/// Sends the request, and reads until the answer has its length or the agent closes the connection.
fn talk(stream: &mut dyn Stream, request: &[u8], deadline: Instant) -> io::Result<Vec<u8>> {
    let left = || match deadline.saturating_duration_since(Instant::now()) {
        Duration::ZERO => Err(io::Error::from(io::ErrorKind::TimedOut)),
        left => Ok(left),
    };
    stream.set_timeout(left()?)?;
    stream.write_all(request)?;
    let mut answer = Vec::new();
    let mut chunk = [0; CHUNK];
    loop {
        stream.set_timeout(left()?)?;
        match stream.read(&mut chunk)? {
            0 if answer.is_empty() => return Err(io::ErrorKind::ConnectionReset.into()),
            0 => return Ok(answer),
            length => answer.extend_from_slice(&chunk[..length]),
        }
        if answer.len() > MAX_ANSWER {
            return Err(io::ErrorKind::InvalidData.into());
        }
        if kept_length(&answer).is_some_and(|length| answer.len() >= length) {
            return Ok(answer);
        }
    }
}

/// The bytes of a whole answer after which the agent keeps the connection. It is `None` until the headers have said so.
fn kept_length(start: &[u8]) -> Option<usize> {
    let head_length = start.windows(4).take(CHUNK).position(|bytes| bytes == b"\r\n\r\n")? + 4;
    let head = std::str::from_utf8(&start[..head_length]).ok()?;
    let header = |wanted: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
    };
    header("connection").filter(|value| value.eq_ignore_ascii_case("keep-alive"))?;
    head_length.checked_add(header("content-length")?.parse().ok()?)
}

/// Status and body of an HTTP answer.
fn split(answer: &[u8]) -> Option<(u16, String)> {
    let (head, body) = std::str::from_utf8(answer).ok()?.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?;
    Some((status.parse().ok()?, body.to_owned()))
}
