//! Calls of the guest agent: JSON over HTTP.

use crate::address::{Address, USE_SOCKET};
use crate::answer::Answer;
use crate::call_queue::Turn;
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
/// A stranger's request waits only so long for an agent that is away.
const STRANGERS_WAIT: Duration = Duration::from_secs(1);
/// Outside a volume, broken connections after which a request is sent again.
const MAX_REPEATS: u32 = 3;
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
        let turn = Turn::take(self.endpoint.as_deref(), path, self.timeout);
        let mut turn = turn.filter(|turn| !turn.time_left.is_zero()).ok_or_else(|| timed_out(path, self.timeout))?;
        let address = Address::find(self.endpoint.as_deref())?;
        let times = Times { timeout: self.timeout, first: turn.time_left, wait: turn.time_left };
        let response = exchange(&address, path, &message_of(fields), times)?;
        turn.is_answered = true;
        self.read(&address, path, response)
    }

    /// A call that a stranger has caused. Few of those are in progress, so they wait in no queue.
    pub(crate) fn call_for_stranger(&self, path: &'static str, fields: &[(&str, Value)]) -> Result<Answer, Error> {
        let address = Address::find(self.endpoint.as_deref())?;
        let times = Times { wait: self.timeout.min(STRANGERS_WAIT), ..Times::of(self.timeout) };
        self.read(&address, path, exchange(&address, path, &message_of(fields), times)?)
    }

    fn read(&self, address: &Address, path: &'static str, (status, body): (u16, String)) -> Result<Answer, Error> {
        let body = if body.is_empty() { Some(Value::Null) } else { serde_json::from_str(&body).ok() };
        match body {
            Some(body) if status == 200 => Ok(Answer::new(path, body)),
            Some(body) => Err(refusal(path, status, &Answer::new(path, body))),
            None if status == 404 => Err(Error::new("REFUSED", explain_404(address, path, self.timeout))),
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
    if !path.starts_with("/v1/") || matches!(exchange(address, "/Version", "{}", Times::of(timeout)), Ok((404, _))) {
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

fn timed_out(path: &str, timeout: Duration) -> Error {
    Error::new("TIMEOUT", format!("the guest agent did not answer {path} in {timeout:?}"))
}

fn message_of(fields: &[(&str, Value)]) -> String {
    let fields: BTreeMap<_, _> = fields.iter().map(|(name, value)| (name, value)).collect();
    serde_json::to_string(&fields).expect("names are texts, so JSON can have them")
}

#[derive(Clone, Copy)]
struct Times {
    /// For each attempt but the first.
    timeout: Duration,
    first: Duration,
    /// For an agent that is away.
    wait: Duration,
}

impl Times {
    fn of(timeout: Duration) -> Self {
        Self { timeout, first: timeout, wait: timeout }
    }
}

fn exchange(address: &Address, path: &str, body: &str, times: Times) -> Result<(u16, String), Error> {
    let answer = post_when_there(address, path, body, times).map_err(|cause| match cause.kind() {
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => timed_out(path, times.timeout),
        io::ErrorKind::InvalidData => invalid(path, &format!("more than {MAX_ANSWER} bytes")),
        _ => Error::new("UNREACHABLE", address.explain(&cause)),
    })?;
    split(&answer).ok_or_else(|| invalid(path, "something else than HTTP"))
}

/// After a reboot Docker starts containers in any order, and the agent's container may restart at any time.
fn post_when_there(address: &Address, path: &str, body: &str, times: Times) -> io::Result<Vec<u8>> {
    // An event is never repeated, since it may have been measured. So it risks no connection that the agent is closing.
    let is_repeatable = path != "/EmitEvent";
    let (begun_at, mut left, mut breaks) = (Instant::now(), times.first, 0);
    loop {
        let cause = match post(address, path, body, left, is_repeatable && breaks == 0) {
            Ok(answer) => return Ok(answer),
            Err(cause) => cause,
        };
        left = times.timeout;
        let broke_off =
            is_repeatable && matches!(cause.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe);
        breaks += u32::from(broke_off);
        // The agent may only have closed an idle connection, and a new one then reaches it at once.
        if broke_off && breaks == 1 {
            continue;
        }
        let may_come_back =
            if broke_off { breaks <= MAX_REPEATS || address.is_in_volume() } else { address.is_awaited(&cause) };
        if !may_come_back || begun_at.elapsed() >= times.wait {
            return Err(cause);
        }
        std::thread::sleep(PAUSE);
    }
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
    let deadline = Instant::now() + timeout;
    let Some((file, mut stream)) = file.zip(shared) else {
        return talk(&mut *open(address, timeout)?, request.as_bytes(), deadline);
    };
    let answer = talk(&mut stream, request.as_bytes(), deadline)?;
    if head_of(&answer).is_some_and(|head| head.keeps_alive && head.whole_length == answer.len()) {
        idle::keep(file, stream);
    }
    Ok(answer)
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
    match stream.write_all(request) {
        // An agent may refuse a request, and close the connection, before it has read all of it.
        Err(cause) if cause.kind() == io::ErrorKind::BrokenPipe => {}
        written => written?,
    }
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
        if head_of(&answer).is_some_and(|head| answer.len() >= head.whole_length) {
            return Ok(answer);
        }
    }
}

struct Head {
    /// Bytes of the headers and the body.
    whole_length: usize,
    keeps_alive: bool,
}

/// It is `None` until the headers have told the length.
fn head_of(start: &[u8]) -> Option<Head> {
    let head_length = start.windows(4).take(CHUNK).position(|bytes| bytes == b"\r\n\r\n")? + 4;
    let head = std::str::from_utf8(&start[..head_length]).ok()?;
    let header = |wanted: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
    };
    let keeps_alive = header("connection").is_some_and(|value| value.eq_ignore_ascii_case("keep-alive"));
    Some(Head { whole_length: head_length.checked_add(header("content-length")?.parse().ok()?)?, keeps_alive })
}

/// Status and body of an HTTP answer.
fn split(answer: &[u8]) -> Option<(u16, String)> {
    let (head, body) = std::str::from_utf8(answer).ok()?.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?;
    Some((status.parse().ok()?, body.to_owned()))
}
