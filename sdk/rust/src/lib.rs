#![doc = include_str!("../README.md")]

mod address;
mod answer;
mod attestation_endpoint;
mod call_queue;
mod caller;
mod certificate_key;
mod challenge;
mod client;
mod client_v1;
mod connection;
mod endpoint_evidence;
mod endpoint_query;
mod error;
mod idle;
mod key_name;
mod keys;
mod messages;
mod results;
mod site_batches;
mod site_keys;
mod site_places;
mod site_statement;
mod stand_in;

pub use attestation_endpoint::{AttestationEndpoint, EndpointResponse, PendingResponse};
pub use challenge::Challenge;
pub use client::DstackClient;
pub use client_v1::DstackClientV1;
pub use error::Error;
pub use keys::{DerivedKey, DerivedKeyV1, KeyAlgorithm, TlsKey, TlsKeyOptions, Token};
pub use messages::{
    Attestation, EventLogEntry, GpuEvidence, Info, InfoV1, Quote, Signature, SignatureAlgorithm, TcbInfo, Version,
};
