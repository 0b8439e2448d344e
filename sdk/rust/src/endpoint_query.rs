//! What a stranger asks of `GET /attestation`.

use crate::challenge::ASK_FOR_CHALLENGE;
use crate::{Challenge, Error};

/// The evidence would hold none of these, and the caller might believe that it does.
const DEMANDS: [&str; 3] = ["nonce", "reportdata", "userdata"];
const GPU_CHALLENGE_BYTES: usize = 32;

pub(crate) enum Question {
    Recent,
    Challenge(Vec<u8>),
    Gpus(Vec<u8>),
}

/// Other parameters pass, since links gain them. An error repeats nothing of the query.
pub(crate) fn read_query(text: &str) -> Result<Question, Error> {
    let mistake = |problem: String| Err(Error::new("INVALID_CHALLENGE", problem));
    let pairs =
        text.strip_prefix('?').unwrap_or(text).split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let query: Vec<_> = pairs.map(|(name, value)| (decoded(name), decoded(value))).collect();
    for (name, _) in &query {
        let word = name.split('[').next().unwrap_or_default().replace(['_', '-'], "").to_lowercase();
        if DEMANDS.contains(&word.as_str()) {
            return mistake(format!("this URL takes no nonce, report_data or user_data: {ASK_FOR_CHALLENGE}"));
        }
        if ["challenge", "gpus"].contains(&word.as_str()) && *name != word {
            return mistake(format!("the parameter must be spelt {word}"));
        }
    }
    // A parameter that is given twice is malformed.
    let value_of = |wanted: &str| {
        let values: Vec<_> = query.iter().filter(|(name, _)| name == wanted).map(|(_, value)| value.as_str()).collect();
        (!values.is_empty()).then(|| values.join(","))
    };
    let Ok(gpus) = value_of("gpus").map_or(Ok(false), |flag| flag.parse()) else {
        return mistake("gpus must be true or false".to_owned());
    };
    match (value_of("challenge").map(|digits| Challenge::Hex(&digits).bytes()).transpose()?, gpus) {
        (None, false) => Ok(Question::Recent),
        (Some(challenge), false) => Ok(Question::Challenge(challenge)),
        (Some(challenge), true) if challenge.len() == GPU_CHALLENGE_BYTES => Ok(Question::Gpus(challenge)),
        _ => mistake(format!("gpus=true needs a challenge of {GPU_CHALLENGE_BYTES} bytes")),
    }
}

/// Undoes percent-encoding. A `%` without two digits stays.
fn decoded(text: &str) -> String {
    let mut parts = text.as_bytes().split(|&byte| byte == b'%');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        match part.get(..2).and_then(|digits| hex::decode(digits).ok()) {
            Some(byte) => bytes.extend([&byte, &part[2..]].concat()),
            None => bytes.extend([b"%", part].concat()),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
