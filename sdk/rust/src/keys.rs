use crate::Error;
use crate::answer::Answer;
use crate::stand_in::stand_in;
use serde_json::Value;
use std::fmt;
use std::ops::Deref;

/// What a derived key is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAlgorithm {
    /// The key is a secret scalar.
    Secp256k1,
    /// The key is a seed.
    Ed25519,
}

impl KeyAlgorithm {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Secp256k1 => "secp256k1",
            Self::Ed25519 => "ed25519",
        }
    }
}

/// A derived key. It is used like `[u8; 32]`; its `Debug` output does not contain the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct DerivedKey {
    key: [u8; 32],
    epochs: ToldEpochs,
    /// Two signatures of 65 bytes: the application's key over purpose and public key, then the KMS root over the
    /// application's key. The second one is empty where no KMS gave the keys.
    pub signature_chain: Vec<Vec<u8>>,
}

impl DerivedKey {
    pub(crate) fn read(answer: &Answer) -> Result<Self, Error> {
        answer.require(answer.has("root_epoch") == answer.has("app_epoch"), "one of the two epochs", "there")?;
        let epochs = if answer.has("root_epoch") {
            Some((answer.count("root_epoch")?, answer.count("app_epoch")?))
        } else {
            None
        };
        Ok(Self {
            key: answer.sized("key")?,
            epochs: ToldEpochs(epochs),
            signature_chain: answer.byte_strings("signature_chain")?,
        })
    }

    /// The root epoch and the app epoch, which give this key again after a rotation. `None` if the agent did not tell.
    pub fn epochs(&self) -> Option<(u32, u32)> {
        self.epochs.0
    }
}

/// A key is the same whether or not the agent told its epochs.
#[derive(Clone, Eq)]
struct ToldEpochs(Option<(u32, u32)>);

impl PartialEq for ToldEpochs {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Deref for DerivedKey {
    type Target = [u8; 32];

    fn deref(&self) -> &[u8; 32] {
        &self.key
    }
}

impl AsRef<[u8]> for DerivedKey {
    fn as_ref(&self) -> &[u8] {
        &self.key
    }
}

impl fmt::Debug for DerivedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} DerivedKey", stand_in(&self.key))
    }
}

/// A key of the v1 API.
#[derive(Clone, PartialEq, Eq)]
pub struct DerivedKeyV1 {
    /// The key itself.
    pub key: DerivedKey,
    /// 33 bytes (compressed point) for secp256k1, 32 bytes for Ed25519.
    pub public_key: Vec<u8>,
    /// Epoch of the KMS root key it comes from.
    pub root_epoch: u32,
    /// Epoch of the application's key it comes from.
    pub app_epoch: u32,
}

impl fmt::Debug for DerivedKeyV1 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", stand_in(&*self.key))?;
        f.debug_struct("DerivedKeyV1")
            .field("public_key", &self.public_key)
            .field("root_epoch", &self.root_epoch)
            .field("app_epoch", &self.app_epoch)
            .finish_non_exhaustive()
    }
}

/// What a certificate should contain. `..Default::default()` fills in the rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsKeyOptions {
    /// Common name.
    pub subject: String,
    /// DNS names and IP addresses.
    pub alt_names: Vec<String>,
    /// Puts the attestation of this instance, bound to the key, into the certificate. Default: false.
    /// That key can fetch all of the application's keys if it is only a client's.
    pub usage_ra_tls: bool,
    /// Default: true.
    pub usage_server_auth: bool,
    /// Default: false.
    pub usage_client_auth: bool,
    /// Unix seconds.
    pub not_before: Option<u64>,
    /// Unix seconds.
    pub not_after: Option<u64>,
    /// Puts application id and the like into the certificate. Default: false.
    pub with_app_info: bool,
}

impl Default for TlsKeyOptions {
    fn default() -> Self {
        Self {
            subject: String::new(),
            alt_names: Vec::new(),
            usage_ra_tls: false,
            usage_server_auth: true,
            usage_client_auth: false,
            not_before: None,
            not_after: None,
            with_app_info: false,
        }
    }
}

impl TlsKeyOptions {
    pub(crate) fn fields(&self) -> [(&'static str, Value); 8] {
        [
            ("subject", self.subject.as_str().into()),
            ("alt_names", self.alt_names.as_slice().into()),
            ("usage_ra_tls", self.usage_ra_tls.into()),
            ("usage_server_auth", self.usage_server_auth.into()),
            ("usage_client_auth", self.usage_client_auth.into()),
            ("not_before", self.not_before.into()),
            ("not_after", self.not_after.into()),
            ("with_app_info", self.with_app_info.into()),
        ]
    }
}

/// A private key and its certificates. Its `Debug` output does not contain the key.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsKey {
    /// P-256 private key, PKCS#8 PEM.
    pub key: String,
    /// Certificates in PEM, leaf first, root last.
    pub certificate_chain: Vec<String>,
    /// With `usage_ra_tls` and `usage_client_auth`: the CA in PEM under which only the KMS verifies.
    pub kms_server_ca: Option<String>,
}

impl fmt::Debug for TlsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", stand_in(self.key.as_bytes()))?;
        f.debug_struct("TlsKey").field("certificate_chain", &self.certificate_chain).finish_non_exhaustive()
    }
}

/// A short-lived OpenID Connect token (a JWT-SVID). Its `Debug` output does not contain the JWT.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The JWT. Whoever has it can act as this application at the audience.
    pub token: String,
    /// The claim `sub`: `spiffe://<trust domain>/app/<application id>`.
    pub spiffe_id: String,
    /// The claim `exp`, unix seconds.
    pub expires_at: u64,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", stand_in(self.token.as_bytes()))?;
        f.debug_struct("Token")
            .field("spiffe_id", &self.spiffe_id)
            .field("expires_at", &self.expires_at)
            .finish_non_exhaustive()
    }
}
