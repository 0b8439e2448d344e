//! `GET /attestation` for any server: the methods, statuses and headers.

use crate::Error;
use crate::caller::{Body, Caller, Outcome};
use crate::connection::Connection;
use crate::endpoint_evidence::{EndpointEvidence, body_of};
use crate::endpoint_query::read_query;
use crate::site_batches::Ticket;
use serde_json::json;
use std::fmt;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

type Header = (&'static str, &'static str);

/// Evidence is public, so a verifier page on another site may read it, and the errors too.
const HEADERS: [Header; 3] = [
    ("access-control-allow-origin", "*"),
    ("access-control-expose-headers", "Retry-After"),
    ("cache-control", "no-store"),
];
const ALLOW: Header = ("allow", "GET, HEAD, OPTIONS");

/// The whole of `GET /attestation`. Make it once with a client's `attestation_endpoint`, and clone it for each handler.
#[derive(Clone)]
pub struct AttestationEndpoint {
    evidence: Arc<EndpointEvidence>,
}

/// What to send to the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndpointResponse {
    /// The HTTP status.
    pub status: u16,
    /// Names in lower case, and values. The server adds the length.
    pub headers: Vec<(&'static str, &'static str)>,
    /// JSON, or nothing for `OPTIONS`. The server leaves it out for `HEAD`.
    pub body: String,
}

/// A response that is being made. Await it on any runtime, or [`wait`](Self::wait). Drop it if the caller hangs up.
#[must_use = "await it, or call wait"]
pub struct PendingResponse {
    evidence: Arc<EndpointEvidence>,
    /// The response, where it needs no evidence.
    ready: Option<EndpointResponse>,
    caller: Caller,
    ticket: Option<Ticket>,
}

impl AttestationEndpoint {
    /// Shared by both generations of the API. `path` is that of the agent's method `Attest`.
    pub(crate) fn new(agent: &Connection, path: &'static str, certificates: &[&str]) -> Result<Self, Error> {
        // The message must not repeat the value, which may be a private key.
        if certificates.iter().any(|named| named.is_empty() || named.contains("-----BEGIN")) {
            return Err(Error::new("INVALID_ARGUMENT", "certificates takes the paths of files or folders"));
        }
        let here = std::env::current_dir().unwrap_or_default();
        let named = certificates.iter().map(|named| here.join(named)).collect();
        Ok(Self { evidence: Arc::new(EndpointEvidence::new(agent.clone(), path, named)) })
    }

    /// Begins to answer a request, and does not block. `method` is that of HTTP, `query` is the text behind the `?`,
    /// and `peer` is the other end of the connection.
    pub fn respond(&self, method: &str, query: &str, peer: Option<IpAddr>) -> PendingResponse {
        let evidence = Arc::clone(&self.evidence);
        let mut pending = PendingResponse { evidence, ready: None, caller: Caller::default(), ticket: None };
        match method {
            "GET" | "HEAD" => {
                match read_query(query).and_then(|asked| self.evidence.answer(asked, peer, pending.caller.clone())) {
                    Ok(ticket) => pending.ticket = ticket,
                    Err(error) => pending.caller.settle(Err(error)),
                }
            }
            "OPTIONS" => pending.ready = Some(response(204, &[ALLOW, ("access-control-allow-headers", "*")], None)),
            _ => {
                pending.ready = Some(response(405, &[ALLOW], Some(body_of(&json!({ "error": "this URL takes GET" })))))
            }
        }
        pending
    }
}

impl PendingResponse {
    /// Blocks this thread until the response is there.
    pub fn wait(mut self) -> EndpointResponse {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            match Pin::new(&mut self).poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(response) => return response,
                Poll::Pending => thread::park(),
            }
        }
    }

    fn response_to(&self, outcome: Outcome) -> EndpointResponse {
        let error = match outcome {
            Ok(body) => return response(200, &[], Some(body)),
            Err(error) => error,
        };
        let body = |text: &str| Some(body_of(&json!({ "error": text, "code": error.code() })));
        match error.code() {
            // The messages of these codes are written for strangers.
            "INVALID_CHALLENGE" => return response(400, &[], body(&error.to_string())),
            "NO_GPU_EVIDENCE" => return response(501, &[], body(&error.to_string())),
            "RESOURCE_EXHAUSTED" => {}
            code => self.evidence.warn(code, &format!("{error} ({code})")),
        }
        response(503, &[("retry-after", "1")], body("this site has no evidence now: try again in a second"))
    }
}

impl Future for PendingResponse {
    type Output = EndpointResponse;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<EndpointResponse> {
        if let Some(response) = self.ready.take() {
            return Poll::Ready(response);
        }
        let outcome = std::task::ready!(self.caller.poll(context));
        self.ticket = None;
        Poll::Ready(self.response_to(outcome))
    }
}

fn response(status: u16, more: &[Header], body: Option<Body>) -> EndpointResponse {
    let mut headers = [&HEADERS, more].concat();
    headers.extend(body.is_some().then_some(("content-type", "application/json")));
    EndpointResponse { status, headers, body: body.map(|(shared, own)| [&shared, &*own].concat()).unwrap_or_default() }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl fmt::Debug for AttestationEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttestationEndpoint").finish_non_exhaustive()
    }
}

impl fmt::Debug for PendingResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingResponse").finish_non_exhaustive()
    }
}
