//! Answers of the guest agent.

use crate::answer::Answer;
use crate::{Error, results};

/// Evidence of Intel TDX.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quote {
    /// The quote as made by the hardware.
    pub quote: Vec<u8>,
    /// JSON list of events.
    pub event_log: String,
    /// The 64 bytes in the quote.
    pub report_data: Vec<u8>,
    /// JSON: the shape of the virtual machine, which verifiers of the OS image need.
    pub vm_config: String,
}

/// Evidence of any platform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attestation {
    /// Versioned attestation.
    pub attestation: Vec<u8>,
    /// Recorded at boot. Only from [`DstackClientV1`](crate::DstackClientV1), when asked for, and with a GPU.
    pub boottime_gpu_evidence: Vec<GpuEvidence>,
}

impl Attestation {
    pub(crate) fn read(answer: &Answer, report_data: &[u8]) -> Result<Self, Error> {
        let boottime_gpu_evidence = results::gpu_evidence(answer, "boottime_gpu_evidence", None)?;
        Ok(Self { attestation: results::evidence(answer, "attestation", report_data)?, boottime_gpu_evidence })
    }
}

/// Evidence of GPUs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GpuEvidence {
    /// Maker of the GPU.
    pub vendor: String,
    /// Name of the format of `evidence`.
    pub format: String,
    /// The evidence itself.
    pub evidence: Vec<u8>,
}

/// A measured event. Bytes are in hex.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventLogEntry {
    /// Register the event was measured into, 0 to 3.
    pub imr: u32,
    /// Type of the event, as in the firmware's log.
    pub event_type: u32,
    /// SHA-384.
    pub digest: String,
    /// Name of the event.
    pub event: String,
    /// Payload of the event.
    pub event_payload: String,
}

/// Measurements of the machine, in hex. Without Intel TDX, `mrtd` and the registers are `None`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct TcbInfo {
    pub mrtd: Option<String>,
    pub rtmr0: Option<String>,
    pub rtmr1: Option<String>,
    pub rtmr2: Option<String>,
    pub rtmr3: Option<String>,
    /// The file `app-compose.json`, to the byte.
    pub app_compose: String,
    pub event_log: Vec<EventLogEntry>,
}

impl TcbInfo {
    fn read(answer: &Answer) -> Result<Self, Error> {
        let event = |entry: &Answer| {
            Ok(EventLogEntry {
                imr: entry.count("imr")?,
                event_type: entry.count("event_type")?,
                digest: entry.optional_text("digest")?.unwrap_or_default(),
                event: entry.text("event")?,
                event_payload: entry.text("event_payload")?,
            })
        };
        Ok(Self {
            mrtd: answer.optional_text("mrtd")?,
            rtmr0: answer.optional_text("rtmr0")?,
            rtmr1: answer.optional_text("rtmr1")?,
            rtmr2: answer.optional_text("rtmr2")?,
            rtmr3: answer.optional_text("rtmr3")?,
            app_compose: answer.text("app_compose")?,
            event_log: answer.answers("event_log")?.iter().map(event).collect::<Result<_, Error>>()?,
        })
    }
}

/// The application and its instance. Ids and hashes are in hex.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Info {
    pub app_id: String,
    pub instance_id: String,
    /// Certificate chain of this instance in PEM. Empty until the KMS has signed it.
    pub app_cert: String,
    pub tcb_info: TcbInfo,
    pub app_name: String,
    pub device_id: String,
    pub mr_aggregated: String,
    pub os_image_hash: String,
    /// JSON: `{"name": …, "id": …}`.
    pub key_provider_info: String,
    pub compose_hash: String,
    pub vm_config: String,
    pub cloud_vendor: String,
    pub cloud_product: String,
}

impl Info {
    pub(crate) fn read(answer: &Answer) -> Result<Self, Error> {
        // Upstream's older agents do not have all fields.
        let text = |name| answer.optional_text(name).map(Option::unwrap_or_default);
        Ok(Self {
            app_id: answer.text("app_id")?,
            instance_id: answer.text("instance_id")?,
            app_cert: answer.text("app_cert")?,
            tcb_info: TcbInfo::read(&answer.json("tcb_info")?)?,
            app_name: answer.text("app_name")?,
            device_id: answer.text("device_id")?,
            mr_aggregated: text("mr_aggregated")?,
            os_image_hash: text("os_image_hash")?,
            key_provider_info: answer.text("key_provider_info")?,
            compose_hash: answer.text("compose_hash")?,
            vm_config: text("vm_config")?,
            cloud_vendor: text("cloud_vendor")?,
            cloud_product: text("cloud_product")?,
        })
    }
}

/// The application and its instance, from the v1 API. Ids and hashes are in hex.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct InfoV1 {
    pub app_id: String,
    pub app_name: String,
    pub compose_hash: String,
    /// The file `app-compose.json`, to the byte.
    pub app_compose: String,
    pub instance_id: String,
    pub device_id: String,
    pub os_image_hash: String,
    pub mr_aggregated: String,
    pub vm_config: String,
    /// JSON: `{"name": …, "id": …}`.
    pub key_provider_info: String,
    pub cloud_vendor: String,
    pub cloud_product: String,
}

impl InfoV1 {
    pub(crate) fn read(answer: &Answer) -> Result<Self, Error> {
        let text = |name| answer.optional_text(name).map(Option::unwrap_or_default);
        Ok(Self {
            app_id: answer.text("app_id")?,
            app_name: answer.text("app_name")?,
            compose_hash: answer.text("compose_hash")?,
            app_compose: answer.text("app_compose")?,
            instance_id: answer.text("instance_id")?,
            device_id: answer.text("device_id")?,
            os_image_hash: text("os_image_hash")?,
            mr_aggregated: text("mr_aggregated")?,
            vm_config: answer.text("vm_config")?,
            key_provider_info: answer.text("key_provider_info")?,
            cloud_vendor: answer.text("cloud_vendor")?,
            cloud_product: answer.text("cloud_product")?,
        })
    }
}

/// How data is signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignatureAlgorithm {
    /// Ed25519.
    Ed25519,
    /// ECDSA over the SHA-256 of the data.
    Secp256k1,
    /// ECDSA over the data, which is a digest of 32 bytes.
    Secp256k1Prehashed,
}

impl SignatureAlgorithm {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ed25519 => "ed25519",
            Self::Secp256k1 => "secp256k1",
            Self::Secp256k1Prehashed => "secp256k1_prehashed",
        }
    }
}

/// A signature, and the proof of whose it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signature {
    /// 64 bytes.
    pub signature: Vec<u8>,
    /// The signature, then the two of [`DerivedKey::signature_chain`](crate::DerivedKey::signature_chain).
    pub signature_chain: Vec<Vec<u8>>,
    /// 32 bytes for Ed25519, 33 bytes (compressed point) for secp256k1.
    pub public_key: Vec<u8>,
}

/// Version of the guest agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// Such as `0.6.0`.
    pub version: String,
    /// Revision of its source.
    pub rev: String,
}

impl Version {
    pub(crate) fn read(answer: &Answer) -> Result<Self, Error> {
        Ok(Self { version: answer.filled("version")?, rev: answer.text("rev")? })
    }
}
