use crate::connection::Connection;
use crate::key_name::check_key_name;
use crate::messages::{Attestation, GpuEvidence, InfoV1, Version};
use crate::{
    AttestationEndpoint, Challenge, DerivedKey, DerivedKeyV1, Error, KeyAlgorithm, TlsKey, TlsKeyOptions, results,
};
use std::time::Duration;

/// The v1 API of guest agents since dstack 0.6.
///
/// **Its keys are other keys** than those of [`DstackClient`](crate::DstackClient), also for the same name.
#[derive(Debug, Clone)]
pub struct DstackClientV1 {
    agent: Connection,
}

impl DstackClientV1 {
    /// A client of the agent at `DSTACK_SIMULATOR_ENDPOINT`, else at `/var/run/dstack.sock`. Only a call connects.
    pub fn new() -> Result<Self, Error> {
        Ok(Self { agent: Connection::new(None)? })
    }

    /// A client of the agent at the path of a unix socket, or at an http URL.
    pub fn at(endpoint: &str) -> Result<Self, Error> {
        Ok(Self { agent: Connection::new(Some(endpoint))? })
    }

    /// The same client, whose calls may take that long. Default: 30 seconds.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.agent.timeout = timeout;
        self
    }

    /// A key of this application, from the epochs this instance started with. Domain and algorithm both change the key.
    pub fn get_key(&self, domain: &str, algorithm: KeyAlgorithm) -> Result<DerivedKeyV1, Error> {
        check_key_name("domain", domain)?;
        self.read_key(algorithm, &[("domain", domain.into()), ("algorithm", algorithm.name().into())])
    }

    /// The key of [`get_key`](Self::get_key) from the given epochs of the KMS root key and of the application's key.
    pub fn get_key_of_epochs(
        &self,
        domain: &str,
        algorithm: KeyAlgorithm,
        root_epoch: u32,
        app_epoch: u32,
    ) -> Result<DerivedKeyV1, Error> {
        check_key_name("domain", domain)?;
        let key = self.read_key(
            algorithm,
            &[
                ("domain", domain.into()),
                ("algorithm", algorithm.name().into()),
                ("root_epoch", root_epoch.into()),
                ("app_epoch", app_epoch.into()),
            ],
        )?;
        // Agents without epochs ignore the fields and answer with a key of epoch 0.
        if (key.root_epoch, key.app_epoch) != (root_epoch, app_epoch) {
            return Err(Error::new("INVALID_ANSWER", "the guest agent answered with a key of another epoch"));
        }
        Ok(key)
    }

    fn read_key(&self, algorithm: KeyAlgorithm, fields: &[(&str, serde_json::Value)]) -> Result<DerivedKeyV1, Error> {
        let answer = self.agent.call("/v1/GetKey", fields)?;
        Ok(DerivedKeyV1 {
            key: DerivedKey::read(&answer)?,
            public_key: results::public_key(&answer, algorithm.name())?,
            root_epoch: answer.count("root_epoch")?,
            app_epoch: answer.count("app_epoch")?,
        })
    }

    /// A new random P-256 key and a certificate for it, signed by the application's CA.
    pub fn issue_cert(&self, options: &TlsKeyOptions) -> Result<TlsKey, Error> {
        results::tls_key(&self.agent.call("/v1/IssueCert", &options.fields())?)
    }

    /// As [`DstackClient::attestation_endpoint`](crate::DstackClient::attestation_endpoint).
    pub fn attestation_endpoint(&self, certificates: &[&str]) -> Result<AttestationEndpoint, Error> {
        AttestationEndpoint::new(&self.agent, "/v1/Attest", certificates)
    }

    /// The answer to `GET /attestation?challenge=…`, as that of
    /// [`DstackClient::answer_challenge`](crate::DstackClient::answer_challenge).
    pub fn answer_challenge<'a>(&self, challenge: impl Into<Challenge<'a>>) -> Result<String, Error> {
        challenge.into().answer(&self.agent, "/v1/Attest")
    }

    /// Evidence over at most 64 bytes, padded with zeros, on any platform.
    ///
    /// Pass no caller's bytes, which can get the caller a certificate of the application. Use
    /// [`answer_challenge`](Self::answer_challenge). On SEV-SNP, our agent takes at most 32 bytes.
    pub fn attest(&self, report_data: &[u8], include_boottime_gpu_evidence: bool) -> Result<Attestation, Error> {
        let fields = [
            ("report_data", hex::encode(report_data).into()),
            ("include_boottime_gpu_evidence", include_boottime_gpu_evidence.into()),
        ];
        Attestation::read(&self.agent.call("/v1/Attest", &fields)?, report_data)
    }

    /// Fresh evidence of the GPUs.
    pub fn attest_gpu(&self, nonce: &[u8; 32]) -> Result<Vec<GpuEvidence>, Error> {
        let answer = self.agent.call("/v1/AttestGpu", &[("nonce", hex::encode(nonce).into())])?;
        let bundles = results::gpu_evidence(&answer, "bundles", Some(nonce))?;
        answer.require(!bundles.is_empty(), "bundles", "filled in")?;
        Ok(bundles)
    }

    /// The application and its instance.
    pub fn info(&self) -> Result<InfoV1, Error> {
        InfoV1::read(&self.agent.call("/v1/Info", &[])?)
    }

    /// Version of the guest agent.
    pub fn version(&self) -> Result<Version, Error> {
        Version::read(&self.agent.call("/v1/Version", &[])?)
    }
}
