//! The evidence for each kind of question at `GET /attestation`, as JSON.

use crate::caller::{Body, Caller, Outcome, in_thread, locked};
use crate::challenge::{Place, attest_challenge};
use crate::connection::Connection;
use crate::endpoint_query::Question;
use crate::site_batches::{AnswersBatch, Ticket, join};
use crate::site_keys::SiteKeys;
use crate::site_statement::{SiteStatement, is_site_challenge};
use crate::{Error, results};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const RECENT: Duration = Duration::from_secs(60);
/// A socket that has refused the statement is not asked again for so long.
const REFUSED: Duration = Duration::from_secs(600);
/// With these codes an agent says that it has no GPUs, or attests none on this socket.
const WITHOUT_GPUS: [&str; 4] = ["INVALID_ARGUMENT", "UNAUTHORIZED", "UNSUPPORTED_PLATFORM", "REFUSED"];
const NO_KEYS: &str = "this socket of the guest agent lacks GetKey, so it cannot attest the keys of `certificates`. \
                       Mount the agent's full socket";
const MAX_WARNINGS: usize = 64;

#[derive(Default)]
struct Recent {
    /// The evidence, and when it was asked for.
    made: Option<(Arc<str>, Instant)>,
    /// Evidence is being made while there is one.
    callers: Vec<Caller>,
}

pub(crate) struct EndpointEvidence {
    agent: Connection,
    /// Of the agent's method `Attest`.
    path: &'static str,
    names_keys: bool,
    keys: Mutex<SiteKeys>,
    refused_at: Mutex<Option<Instant>>,
    recent: Mutex<Recent>,
    warned: Mutex<BTreeSet<String>>,
}

impl EndpointEvidence {
    pub(crate) fn new(agent: Connection, path: &'static str, certificates: Vec<PathBuf>) -> Self {
        let (names_keys, keys) = (!certificates.is_empty(), Mutex::new(SiteKeys::new(certificates)));
        let (refused_at, recent, warned) = Default::default();
        Self { agent, path, names_keys, keys, refused_at, recent, warned }
    }

    /// Does not block. Unless this fails, the caller is settled sooner or later.
    pub(crate) fn answer(
        self: &Arc<Self>,
        question: Question,
        peer: Option<IpAddr>,
        caller: Caller,
    ) -> Result<Option<Ticket>, Error> {
        match question {
            Question::Recent => self.answer_with_recent(caller)?,
            Question::Gpus(challenge) => self.in_one_place(caller, move |this| this.attest_gpus(&challenge))?,
            Question::Challenge(challenge) if !is_site_challenge(&challenge) => self.answer_alone(caller, challenge)?,
            Question::Challenge(challenge) if self.is_refused() => self.answer_without_statement(caller, challenge)?,
            Question::Challenge(challenge) => return join(self.clone(), challenge, peer, caller).map(Some),
        }
        Ok(None)
    }

    /// Tells the application of each kind of problem once.
    pub(crate) fn warn(&self, kind: &str, problem: &str) {
        let mut warned = locked(&self.warned);
        let is_new = warned.len() < MAX_WARNINGS && warned.insert(kind.to_owned());
        drop(warned);
        if is_new {
            // eprintln! would panic where the stream is closed.
            drop(writeln!(std::io::stderr(), "warning: the attestation endpoint: {problem}"));
        }
    }

    /// The agent goes on after a caller has left, so the place stays taken until the call ends.
    fn in_one_place(
        self: &Arc<Self>,
        caller: Caller,
        make: impl FnOnce(&Self) -> Result<Value, Error> + Send + 'static,
    ) -> Result<(), Error> {
        let (place, this) = (Place::take()?, Arc::clone(self));
        in_thread(move || {
            let outcome = make(&this).map(|value| body_of(&value));
            drop(place);
            caller.settle(outcome);
        })
    }

    fn answer_alone(self: &Arc<Self>, caller: Caller, challenge: Vec<u8>) -> Result<(), Error> {
        self.in_one_place(caller, move |this| {
            Ok(json!({ "attestation": attest_challenge(&challenge, &this.agent, this.path)? }))
        })
    }

    fn answer_without_statement(self: &Arc<Self>, caller: Caller, challenge: Vec<u8>) -> Result<(), Error> {
        if self.names_keys {
            return Err(Error::new("KEYS_NOT_ATTESTED", NO_KEYS));
        }
        self.answer_alone(caller, challenge)
    }

    fn is_refused(&self) -> bool {
        locked(&self.refused_at).is_some_and(|at| at.elapsed() < REFUSED)
    }

    /// `None` on a socket without `GetKey`, which attests no 64 bytes of its caller's choice.
    fn attest_statement(&self, statement: &SiteStatement) -> Result<Option<Arc<str>>, Error> {
        if self.is_refused() {
            return Ok(None);
        }
        let SiteStatement { content, report_data, .. } = statement;
        // On SEV-SNP our agent must hash the statement itself, and upstream's agent reads only the hash.
        let fields =
            [("site_statement", hex::encode(content).into()), ("report_data", hex::encode(report_data).into())];
        let answer = match self.agent.call_for_stranger(self.path, &fields) {
            Err(error) if error.code() == "INVALID_ARGUMENT" => {
                *locked(&self.refused_at) = Some(Instant::now());
                return Ok(None);
            }
            result => result?,
        };
        let attestation = answer.bytes("attestation")?;
        answer.require(results::holds(&attestation, report_data), "attestation", "evidence over the statement")?;
        Ok(Some(opening(&hex::encode(attestation))))
    }

    fn answer_with_recent(self: &Arc<Self>, caller: Caller) -> Result<(), Error> {
        let mut recent = locked(&self.recent);
        if let Some(made) = recent.made.clone().filter(|(_, begun_at)| begun_at.elapsed() < RECENT) {
            caller.settle(Ok(with_age(made)));
            return Ok(());
        }
        if recent.callers.is_empty() {
            let this = Arc::clone(self);
            in_thread(move || this.renew_recent())?;
        }
        recent.callers.push(caller);
        Ok(())
    }

    fn renew_recent(&self) {
        let begun_at = Instant::now();
        let made = self.attest_secret().map(|attestation| (opening(&attestation), begun_at));
        let renewed = Recent { made: made.clone().ok(), callers: Vec::new() };
        let Recent { callers, .. } = std::mem::replace(&mut *locked(&self.recent), renewed);
        for caller in callers {
            caller.settle(made.clone().map(with_age));
        }
    }

    /// Every socket attests a challenge. Nobody learns this one, so no verifier can take the evidence for fresh.
    fn attest_secret(&self) -> Result<String, Error> {
        let mut random = [0; 32];
        std::fs::File::open("/dev/urandom")
            .and_then(|mut source| source.read_exact(&mut random))
            .map_err(|cause| Error::new("INTERNAL_ERROR", format!("/dev/urandom cannot be read: {cause}")))?;
        attest_challenge(&random, &self.agent, self.path)
    }

    fn attest_gpus(&self, challenge: &[u8]) -> Result<Value, Error> {
        let no_gpus = || Error::new("NO_GPU_EVIDENCE", "this site gives no evidence of GPUs");
        let fields = [("gpu_challenge", hex::encode(challenge).into()), ("include_boottime_gpu_evidence", true.into())];
        let answer = match self.agent.call_for_stranger("/v1/Attest", &fields) {
            Err(error) if WITHOUT_GPUS.contains(&error.code()) => return Err(no_gpus()),
            result => result?,
        };
        let bundles = |name: &str| -> Result<Vec<Value>, Error> {
            let all = results::gpu_evidence(&answer, name, None)?.into_iter();
            Ok(all
                .map(|b| json!({ "vendor": b.vendor, "format": b.format, "evidence": hex::encode(b.evidence) }))
                .collect())
        };
        let (fresh, of_boot) = (bundles("gpu_evidence")?, bundles("boottime_gpu_evidence")?);
        // An agent that does not know `gpu_challenge` has attested zeros.
        if fresh.is_empty() {
            return Err(no_gpus());
        }
        let attestation = answer.filled("attestation")?;
        Ok(json!({ "attestation": attestation, "gpu_evidence": fresh, "boottime_gpu_evidence": of_boot }))
    }
}

impl AnswersBatch for EndpointEvidence {
    fn answer_batch(self: Arc<Self>, batch: Vec<(Vec<u8>, Caller)>) {
        let keys = locked(&self.keys).read(Instant::now(), &|problem| self.warn(problem, problem));
        let statement = SiteStatement::new(&keys, batch.iter().map(|(challenge, _)| challenge.as_slice()));
        let evidence = self.attest_statement(&statement);
        for (index, (challenge, caller)) in batch.into_iter().enumerate() {
            let outcome: Outcome = match evidence.clone() {
                Ok(Some(shared)) => Ok((shared, format!("\"site\":{}}}\n", statement.site_of(index)))),
                Ok(None) => match self.answer_without_statement(caller.clone(), challenge) {
                    Ok(()) => continue,
                    Err(error) => Err(error),
                },
                Err(error) => Err(error),
            };
            caller.settle(outcome);
        }
    }
}

pub(crate) fn body_of(value: &Value) -> Body {
    ("".into(), format!("{value}\n"))
}

fn opening(attestation: &str) -> Arc<str> {
    format!("{{\"attestation\":\"{attestation}\",").into()
}

fn with_age((evidence, begun_at): (Arc<str>, Instant)) -> Body {
    (evidence, format!("\"fresh\":false,\"age_seconds\":{:.0}}}\n", begun_at.elapsed().as_secs_f64()))
}
