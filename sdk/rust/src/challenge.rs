//! Evidence for a stranger's challenge.

use crate::connection::Connection;
use crate::{Error, results};
use sha2::{Digest, Sha512};
use std::sync::atomic::{AtomicUsize, Ordering};

pub(crate) const ASK_FOR_CHALLENGE: &str = "ask for /attestation?challenge=1234, with random digits in place of 1234";
const MAX_BYTES: usize = 64;
/// Strangers may have only this many calls waiting, so that the application's own calls still pass.
const MAX_IN_FLIGHT: usize = 4;
static IN_FLIGHT: AtomicUsize = AtomicUsize::new(0);

/// A verifier's challenge. Text converts to [`Hex`](Self::Hex), and bytes to [`Bytes`](Self::Bytes).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Challenge<'a> {
    /// Hex, as it comes in a query.
    Hex(&'a str),
    /// The bytes themselves.
    Bytes(&'a [u8]),
}

impl<'a> From<&'a str> for Challenge<'a> {
    fn from(text: &'a str) -> Self {
        Self::Hex(text)
    }
}

impl<'a> From<&'a String> for Challenge<'a> {
    fn from(text: &'a String) -> Self {
        Self::Hex(text)
    }
}

impl<'a> From<&'a [u8]> for Challenge<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self::Bytes(bytes)
    }
}

impl<'a> From<&'a Vec<u8>> for Challenge<'a> {
    fn from(bytes: &'a Vec<u8>) -> Self {
        Self::Bytes(bytes)
    }
}

impl<'a, const N: usize> From<&'a [u8; N]> for Challenge<'a> {
    fn from(bytes: &'a [u8; N]) -> Self {
        Self::Bytes(bytes)
    }
}

impl Challenge<'_> {
    /// Shared by both generations of the API.
    pub(crate) fn answer(self, agent: &Connection, path: &'static str) -> Result<String, Error> {
        let bytes = self.bytes()?;
        let _place = Place::take()?;
        Ok(serde_json::json!({ "attestation": attest_challenge(&bytes, agent, path)? }).to_string())
    }

    pub(crate) fn bytes(self) -> Result<Vec<u8>, Error> {
        let bytes = match self {
            Self::Hex(text) => hex::decode(text.strip_prefix("0x").or(text.strip_prefix("0X")).unwrap_or(text)).ok(),
            Self::Bytes(bytes) => Some(bytes.to_vec()),
        };
        let invalid = || {
            Error::new(
                "INVALID_CHALLENGE",
                format!("the challenge must be 1 to {MAX_BYTES} bytes, in hex: {ASK_FOR_CHALLENGE}"),
            )
        };
        bytes.filter(|bytes| (1..=MAX_BYTES).contains(&bytes.len())).ok_or_else(invalid)
    }
}

/// The attestation, in hex.
pub(crate) fn attest_challenge(bytes: &[u8], agent: &Connection, path: &'static str) -> Result<String, Error> {
    let hash = |tag: &str| Sha512::new().chain_update(tag).chain_update(bytes).finalize();
    let (sent, other) = (hash("dstack-challenge:"), hash("app-data:"));
    // A socket with fewer rights needs the challenge, and upstream's agent reads only its hash.
    let fields = [("challenge", hex::encode(bytes).into()), ("report_data", hex::encode(&sent[..]).into())];
    let answer = agent.call_for_stranger(path, &fields)?;
    let attestation = answer.bytes("attestation")?;
    // Verifiers accept either tag.
    let is_fresh = results::holds(&attestation, &sent) || results::holds(&attestation, &other);
    answer.require(is_fresh, "attestation", "evidence over the challenge")?;
    Ok(hex::encode(attestation))
}

/// One of the challenges in flight, until it is dropped.
pub(crate) struct Place;

impl Place {
    pub(crate) fn take() -> Result<Self, Error> {
        let (before, place) = (IN_FLIGHT.fetch_add(1, Ordering::Relaxed), Self);
        if before < MAX_IN_FLIGHT {
            return Ok(place);
        }
        let message = format!("{MAX_IN_FLIGHT} challenges are being answered: try again in a second");
        Err(Error::new("RESOURCE_EXHAUSTED", message))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        IN_FLIGHT.fetch_sub(1, Ordering::Relaxed);
    }
}
