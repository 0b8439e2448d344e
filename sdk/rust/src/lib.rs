#![doc = include_str!("../README.md")]

mod address;
mod answer;
mod challenge;
mod client;
mod client_v1;
mod connection;
mod error;
mod keys;
mod messages;
mod results;
mod stand_in;

pub use challenge::Challenge;
pub use client::DstackClient;
pub use client_v1::DstackClientV1;
pub use error::Error;
pub use keys::{DerivedKey, DerivedKeyV1, KeyAlgorithm, TlsKey, TlsKeyOptions, Token};
pub use messages::{
    Attestation, EventLogEntry, GpuEvidence, Info, InfoV1, Quote, Signature, SignatureAlgorithm, TcbInfo, Version,
};
