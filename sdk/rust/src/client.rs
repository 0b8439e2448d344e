use crate::connection::Connection;
use crate::key_name::check_key_name;
use crate::messages::{Attestation, Info, Quote, Signature, SignatureAlgorithm, Version};
use crate::{AttestationEndpoint, Challenge, DerivedKey, Error, KeyAlgorithm, TlsKey, TlsKeyOptions, Token, results};
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const NEEDS_AGENT: &str = "named epochs need the agent of dstack-node";

/// The guest agent of this confidential VM or enclave.
#[derive(Debug, Clone)]
pub struct DstackClient {
    agent: Connection,
}

impl DstackClient {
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

    /// A key of this application: the same path gives the same 32 bytes in every instance, and other bytes in every
    /// other application. A path with the part `None` or `null` fails with `INVALID_ARGUMENT`.
    pub fn get_key(&self, path: &str) -> Result<DerivedKey, Error> {
        self.get_key_for(path, "", KeyAlgorithm::Secp256k1)
    }

    /// The key of [`get_key`](Self::get_key) with another signature chain: one that names the purpose, and vouches for
    /// the public key under that algorithm.
    pub fn get_key_for(&self, path: &str, purpose: &str, algorithm: KeyAlgorithm) -> Result<DerivedKey, Error> {
        check_key_name("path", path)?;
        let fields = [
            ("path", path.into()),
            ("purpose", purpose.into()),
            ("algorithm", algorithm.name().into()),
            ("with_epochs", true.into()),
        ];
        DerivedKey::read(&self.agent.call("/GetKey", &fields)?)
    }

    /// The key of [`get_key`](Self::get_key) from the [epochs](DerivedKey::epochs) of an earlier key, also after a
    /// rotation.
    pub fn get_key_of_epochs(&self, path: &str, root_epoch: u32, app_epoch: u32) -> Result<DerivedKey, Error> {
        check_key_name("path", path)?;
        let fields = [("path", path.into()), ("root_epoch", root_epoch.into()), ("app_epoch", app_epoch.into())];
        let key = DerivedKey::read(&self.agent.call("/GetKey", &fields)?)?;
        // Upstream's agent ignores the epochs, and answers with the key of its boot.
        if key.epochs() != Some((root_epoch, app_epoch)) {
            return Err(Error::new("INVALID_ANSWER", format!("the guest agent ignored the epochs: {NEEDS_AGENT}")));
        }
        Ok(key)
    }

    /// A new random P-256 key and a certificate for it, signed by the application's CA.
    pub fn get_tls_key(&self, options: &TlsKeyOptions) -> Result<TlsKey, Error> {
        results::tls_key(&self.agent.call("/GetTlsKey", &options.fields())?)
    }

    /// A token with which this application logs in to another service. `audience` is the name that the service expects
    /// in the claim `aud`. The agent caches tokens, so ask before each use.
    pub fn get_token(&self, audience: &str) -> Result<Token, Error> {
        match self.agent.call("/GetToken", &[("audience", audience.into())]) {
            // Upstream's agent sends no code, so only the text tells that it lacks the method.
            Err(error) if error.to_string() == "Service not found: GetToken" => {
                Err(Error::new("REFUSED", "this guest agent gives no tokens: they need the agent of dstack-node"))
            }
            answer => results::token(&answer?),
        }
    }

    /// The whole of `GET /attestation`. Visitors who ask at the same time share one piece of evidence, which also names
    /// the keys of `certificates`. Those are the certificates of this application's own TLS servers, or none: files in
    /// PEM or DER, or folders that are searched for `.crt` and `.pem`.
    ///
    /// **Name no certificate whose key is outside the machine.**
    pub fn attestation_endpoint(&self, certificates: &[&str]) -> Result<AttestationEndpoint, Error> {
        AttestationEndpoint::new(&self.agent, "/Attest", certificates)
    }

    /// The answer to `GET /attestation?challenge=…`, as JSON text. It works on any platform, and no input gets the
    /// caller a key. The challenge has 1 to 64 bytes; text is read as hex. The evidence is over SHA-512 of
    /// "dstack-challenge:" and the challenge. So attest no statement of your own under that tag.
    ///
    /// The code `INVALID_CHALLENGE` is the caller's mistake (status 400). After any other error the caller should try
    /// again (status 503).
    pub fn answer_challenge<'a>(&self, challenge: impl Into<Challenge<'a>>) -> Result<String, Error> {
        challenge.into().answer(&self.agent, "/Attest")
    }

    /// A quote of Intel TDX over at most 64 bytes, padded with zeros. Other platforms fail with
    /// `UNSUPPORTED_PLATFORM`: use [`attest`](Self::attest) there.
    ///
    /// Pass no caller's bytes, which can get the caller a certificate of the application. Use
    /// [`answer_challenge`](Self::answer_challenge).
    pub fn get_quote(&self, report_data: &[u8]) -> Result<Quote, Error> {
        let answer = self.agent.call("/GetQuote", &[("report_data", hex::encode(report_data).into())])?;
        results::quote(&answer, report_data)
    }

    /// Evidence over at most 64 bytes, padded with zeros, on any platform.
    ///
    /// Pass no caller's bytes, which can get the caller a certificate of the application. Use
    /// [`answer_challenge`](Self::answer_challenge). On SEV-SNP, our agent takes at most 32 bytes.
    pub fn attest(&self, report_data: &[u8]) -> Result<Attestation, Error> {
        let fields = [("report_data", hex::encode(report_data).into())];
        Attestation::read(&self.agent.call("/Attest", &fields)?, report_data)
    }

    /// The application, its instance and the measurements of the machine.
    pub fn info(&self) -> Result<Info, Error> {
        Info::read(&self.agent.call("/Info", &[])?)
    }

    /// What the GPU attestation tool wrote at boot. Empty without a GPU.
    pub fn gpu_info(&self) -> Result<String, Error> {
        self.agent.call("/GpuInfo", &[])?.text("attestation")
    }

    /// Measures an event into RTMR3, for the life of the instance. Agents of dstack 0.6 refuse this.
    pub fn emit_event(&self, event: &str, payload: &[u8]) -> Result<(), Error> {
        let fields = [("event", event.into()), ("payload", hex::encode(payload).into())];
        self.agent.call("/EmitEvent", &fields).map(|_| ())
    }

    /// Signs with the application's key of the path `vms`. `get_key("vms")` returns that private key.
    pub fn sign(&self, algorithm: SignatureAlgorithm, data: &[u8]) -> Result<Signature, Error> {
        let fields = [("algorithm", algorithm.name().into()), ("data", hex::encode(data).into())];
        results::signature(&self.agent.call("/Sign", &fields)?, algorithm.name())
    }

    /// Checks a signature under a public key. It does not say whose key that is.
    ///
    /// A signature that is not valid fails with `INVALID_SIGNATURE`.
    pub fn verify(
        &self,
        algorithm: SignatureAlgorithm,
        data: &[u8],
        signature: &[u8],
        public_key: &[u8],
    ) -> Result<(), Error> {
        let fields = [
            ("algorithm", algorithm.name().into()),
            ("data", hex::encode(data).into()),
            ("signature", hex::encode(signature).into()),
            ("public_key", hex::encode(public_key).into()),
        ];
        if self.agent.call("/Verify", &fields)?.flag("valid")? {
            return Ok(());
        }
        Err(Error::new("INVALID_SIGNATURE", "the signature is not valid for this data and this public key"))
    }

    /// Version of the guest agent.
    pub fn version(&self) -> Result<Version, Error> {
        Version::read(&self.agent.call("/Version", &[])?)
    }

    /// Is true if an agent answers within half a second, and false for another service.
    pub fn is_reachable(&self) -> bool {
        let probe = self.clone().with_timeout(PROBE_TIMEOUT);
        // Upstream's older agents refuse the first call, and so does another service.
        for path in ["/Version", "/Info"] {
            match probe.agent.call(path, &[]) {
                Ok(_) => return true,
                Err(error) if error.code() == "REFUSED" => {}
                Err(error) => return !matches!(error.code(), "UNREACHABLE" | "TIMEOUT" | "INVALID_ANSWER"),
            }
        }
        false
    }
}
