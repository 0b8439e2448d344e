//! A missing value must select no secret (docs/reference/sdk-secrets.md).

use crate::Error;

/// `{:?}` makes the first word of a missing `Option`, and `{}` makes the second of a missing JSON value.
const FORMATTED: [&str; 2] = ["None", "null"];

/// Real names have such words too, so `None` counts only at the end of a part, and `null` only as a whole part.
/// No message has another part of the name, which may be a person's.
pub(crate) fn check_key_name(parameter: &str, name: &str) -> Result<(), Error> {
    let mut parts = name.split(['/', ':']).map(|part| match part.rsplit_once(['-', '_']) {
        Some((_, "None")) => "None",
        _ => part,
    });
    let Some(word) = parts.find(|part| FORMATTED.contains(part)) else { return Ok(()) };
    let problem = format!(
        "get_key got a {parameter} with the part \"{word}\", so all calls that lack this value would share a key. \
         Check the value before you put it into the {parameter}"
    );
    Err(Error::new("INVALID_ARGUMENT", problem))
}
