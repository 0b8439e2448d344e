//! What `Debug` shows in place of a secret (docs/reference/sdk-secrets.md).

use sha2::{Digest, Sha512};

const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const LABEL: &[u8] = b"\xffdstack stand-in log";

/// 32 letters and digits. The compiler suggests `{:?}` where `{}` fails, so that text can end up as a password. The
/// stand-in comes first in it, for libraries that cut a password off.
pub(crate) fn stand_in(secret: &[u8]) -> String {
    // HMAC-SHA-512 with the secret as the message, so no MAC that an application makes under it gives these bytes.
    let padded = |pad: u8| -> [u8; 128] { std::array::from_fn(|at| LABEL.get(at).unwrap_or(&0) ^ pad) };
    let inner = Sha512::new().chain_update(padded(0x36)).chain_update(secret).finalize();
    let digest = Sha512::new().chain_update(padded(0x5c)).chain_update(inner).finalize();
    digest.iter().take(32).map(|&byte| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()])).collect()
}
