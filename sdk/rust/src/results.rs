//! An answer counts only if it holds what was asked for (spec/sdk-responses.md). No signature is verified here.

use crate::answer::Answer;
use crate::{Error, GpuEvidence, Quote, Signature, TlsKey, Token};
use std::io::Write;
use std::sync::Once;

const FRESH_GPU_FORMAT: &str = "nvidia-nvattest-collect-evidence-json-v1";
const OTHER_DATA: &str =
    "the evidence does not hold the report data that were sent, so it may be a simulator's recording";

fn warn(once: &Once, text: &str) {
    // eprintln! would panic where the stream is closed.
    once.call_once(|| drop(writeln!(std::io::stderr(), "warning: {text}")));
}

pub(crate) fn public_key(answer: &Answer, algorithm: &str) -> Result<Vec<u8>, Error> {
    match algorithm {
        "ed25519" => answer.sized::<32>("public_key").map(Vec::from),
        _ => answer.sized::<33>("public_key").map(Vec::from),
    }
}

pub(crate) fn signature(answer: &Answer, algorithm: &str) -> Result<Signature, Error> {
    let (signature, signature_chain) =
        (answer.sized::<64>("signature")?.to_vec(), answer.byte_strings("signature_chain")?);
    Ok(Signature { signature, signature_chain, public_key: public_key(answer, algorithm)? })
}

pub(crate) fn tls_key(answer: &Answer) -> Result<TlsKey, Error> {
    let (key, certificate_chain) = (answer.text("key")?, answer.texts("certificate_chain")?);
    answer.require(is_pem(&key, "PRIVATE KEY"), "key", "a private key in PEM")?;
    let is_whole = !certificate_chain.is_empty() && certificate_chain.iter().all(|each| is_pem(each, "CERTIFICATE"));
    answer.require(is_whole, "certificate_chain", "a list of certificates in PEM")?;
    Ok(TlsKey { key, certificate_chain, kms_server_ca: answer.optional_text("kms_server_ca")? })
}

fn is_pem(text: &str, label: &str) -> bool {
    let [_, begin, body, end, ..] = text.split("-----").collect::<Vec<_>>()[..] else { return false };
    begin == format!("BEGIN {label}") && !body.trim().is_empty() && end == format!("END {label}")
}

pub(crate) fn token(answer: &Answer) -> Result<Token, Error> {
    let token = answer.text("token")?;
    answer.require(token.split('.').map(str::is_empty).eq([false; 3]), "token", "a signed JWT")?;
    Ok(Token { token, spiffe_id: answer.filled("spiffe_id")?, expires_at: answer.time("expires_at")? })
}

/// A simulator with `patch_report_data = false` is meant to give evidence over other data, so that only warns.
pub(crate) fn evidence(answer: &Answer, name: &str, report_data: &[u8]) -> Result<Vec<u8>, Error> {
    static WARNED: Once = Once::new();
    answer.filled(name)?;
    let evidence = answer.bytes(name)?;
    if !holds(&evidence, report_data) {
        warn(&WARNED, OTHER_DATA);
    }
    Ok(evidence)
}

pub(crate) fn holds(evidence: &[u8], report_data: &[u8]) -> bool {
    let bytes = padded(report_data);
    // MessagePack has the bytes as a list of numbers.
    let listed: Vec<u8> =
        bytes.iter().flat_map(|&byte| (byte >= 0x80).then_some(0xcc).into_iter().chain([byte])).collect();
    contains(evidence, &bytes) || contains(evidence, &listed)
}

fn padded(report_data: &[u8]) -> Vec<u8> {
    let mut bytes = report_data.to_vec();
    bytes.resize(bytes.len().max(64), 0);
    bytes
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

pub(crate) fn quote(answer: &Answer, report_data: &[u8]) -> Result<Quote, Error> {
    let quote = answer.bytes("quote")?;
    if quote.is_empty() {
        return Err(Error::new("UNSUPPORTED_PLATFORM", "this machine has no Intel TDX, and so no quote: use attest"));
    }
    // Upstream's older agents have neither report_data nor vm_config.
    let told = if answer.has("report_data") { answer.bytes("report_data")? } else { Vec::new() };
    let vm_config = answer.optional_text("vm_config")?.unwrap_or_default();
    answer.require(told.is_empty() || told == padded(report_data), "report_data", "the data that were sent")?;
    evidence(answer, "quote", report_data)?;
    Ok(Quote { quote, event_log: answer.text("event_log")?, report_data: told, vm_config })
}

/// The nonce is given for fresh evidence.
pub(crate) fn gpu_evidence(answer: &Answer, name: &str, nonce: Option<&[u8; 32]>) -> Result<Vec<GpuEvidence>, Error> {
    let read = |bundle: &Answer| {
        let (format, evidence) = (bundle.filled("format")?, bundle.bytes("evidence")?);
        bundle.filled("evidence")?;
        // Another format may have the nonce in any encoding.
        if let (Some(nonce), FRESH_GPU_FORMAT) = (nonce, format.as_str()) {
            let holds = contains(&evidence.to_ascii_lowercase(), hex::encode(nonce).as_bytes());
            bundle.require(holds, "evidence", "over the nonce that was sent")?;
        }
        Ok(GpuEvidence { vendor: bundle.filled("vendor")?, format, evidence })
    };
    answer.answers(name)?.iter().map(read).collect()
}
