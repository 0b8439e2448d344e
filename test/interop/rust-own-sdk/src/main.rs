//! The client in sdk/rust, as packed. INTEROP_SYSTEM names the JSON file that describes the system
//! (test/interop/README.md); the argument is the compiled snippet of the documentation.

use dstack_sdk::{DstackClient, DstackClientV1, KeyAlgorithm, SignatureAlgorithm, TlsKeyOptions};
use std::error::Error;
use std::os::unix::net::UnixListener;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

type Outcome = Result<(), Box<dyn Error>>;

fn main() -> Outcome {
    let system = std::fs::read_to_string(std::env::var("INTEROP_SYSTEM")?)?;
    let text = |name: &str| system.split(&format!("\"{name}\":\"")).nth(1).and_then(|rest| rest.split('"').next()).unwrap_or_default();
    let (socket, key_name, expected) = (text("agentSocket"), text("keyName"), text("expectedKey"));
    let client = DstackClient::at(socket)?;
    check("dstack-node: the documented snippet runs, and depends only on hex, serde_json and sha2", || {
        let snippet = std::env::args().nth(1).ok_or("no snippet")?;
        let shown = Command::new(snippet).env("DSTACK_SIMULATOR_ENDPOINT", socket).output()?;
        equal(String::from_utf8(shown.stdout)?.as_str(), expected)?;
        let mut packages = include_str!("../Cargo.lock").split("[[package]]");
        let sdk = packages.find(|package| package.contains("name = \"dstack-node\"")).ok_or("no SDK")?;
        let dependencies = sdk.lines().filter_map(|line| line.strip_prefix(" \"")?.strip_suffix("\","));
        equal(dependencies.collect::<Vec<_>>(), vec!["hex", "serde_json", "sha2"])
    })?;
    check("dstack-node get_key: bytes with a signature chain", || {
        let key = client.get_key_for(key_name, "purpose", KeyAlgorithm::Ed25519)?;
        equal(hex(&*key).as_str(), expected)?;
        equal(key.signature_chain.iter().map(Vec::len).collect::<Vec<_>>(), vec![65, 65])
    })?;
    check("dstack-node get_quote, attest, info, emit_event", || evidence(&client, text("appId")))?;
    check("dstack-node get_tls_key", || {
        let options = TlsKeyOptions { subject: "own".into(), not_after: Some(2_000_000_000), ..Default::default() };
        let chain = client.get_tls_key(&options)?.certificate_chain;
        equal(chain[chain.len() - 1].trim(), std::fs::read_to_string(text("kmsCa"))?.trim())
    })?;
    check("dstack-node get_tls_key: the server CA comes with a client certificate", || {
        equal(client.get_tls_key(&Default::default())?.kms_server_ca, None)?;
        let options = TlsKeyOptions { usage_ra_tls: true, usage_client_auth: true, usage_server_auth: false, ..Default::default() };
        let key = client.get_tls_key(&options)?;
        let ca = key.kms_server_ca.ok_or("no server CA")?;
        equal((ca.starts_with("-----BEGIN CERTIFICATE-----"), key.certificate_chain.contains(&ca)), (true, false))
    })?;
    check("dstack-node get_token: a JWT that is not in the debug output", || tokens(&client, text("appId")))?;
    check("dstack-node get_key_of_epochs: the key again", || epochs(&client))?;
    check("dstack-node sign and verify", || {
        let signed = client.sign(SignatureAlgorithm::Secp256k1, b"message")?;
        let holds = |data| client.verify(SignatureAlgorithm::Secp256k1, data, &signed.signature, &signed.public_key);
        holds(b"message")?;
        equal(holds(b"another").expect_err("a forged signature").code(), "INVALID_SIGNATURE")
    })?;
    check("dstack-node version, gpu_info, is_reachable", || {
        equal(client.version()?.version.split('.').count(), 3)?;
        equal((client.gpu_info()?.as_str(), client.is_reachable()), ("", true))
    })?;
    let v1 = DstackClientV1::at(socket)?;
    check("dstack-node DstackClientV1: get_key, issue_cert, attest, info", || {
        let found = v1.get_key_of_epochs(key_name, KeyAlgorithm::Ed25519, 0, 0)?;
        equal((hex(&*found.key) != expected, found.public_key.len()), (true, 32))?;
        equal(v1.issue_cert(&TlsKeyOptions::default())?.certificate_chain.len(), 3)?;
        equal(v1.attest(&[0xa5; 64], true)?.boottime_gpu_evidence, vec![])?;
        equal((v1.info()?.app_id.as_str(), v1.version()?), (text("appId"), client.version()?))
    })?;
    check("dstack-node: no conversion gives a constant or the secret", || secrets(&client, &v1))?;
    check("dstack-node answer_challenge", || challenges(&client, &v1))?;
    check("dstack-node: errors say what to do", || failures(&client, text("tappdSocket")))
}

fn evidence(client: &DstackClient, app_id: &str) -> Outcome {
    client.emit_event("own-rust", b"payload")?;
    let challenge = [0xa5; 64];
    let quote = client.get_quote(&challenge)?;
    equal(&quote.report_data[..], &challenge[..])?;
    equal(&quote.quote[568..632], &challenge[..])?;
    equal(client.attest(&challenge)?.attestation.windows(64).any(|window| window == challenge), true)?;
    let info = client.info()?;
    equal(info.app_id.as_str(), app_id)?;
    equal(info.tcb_info.rtmr3, Some(hex(&quote.quote[520..568])))?;
    let event = info.tcb_info.event_log.last().ok_or("no events")?;
    equal((event.event.as_str(), event.event_payload.as_str()), ("own-rust", hex(b"payload").as_str()))
}

fn tokens(client: &DstackClient, app_id: &str) -> Outcome {
    let issued = client.get_token("vault")?;
    let signature = issued.token.split('.').nth(2).ok_or("no JWT")?;
    equal(format!("{issued:?}").contains(signature), false)?;
    equal(issued.spiffe_id.ends_with(&format!("/app/{app_id}")), true)?;
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    equal((now..=now + 300).contains(&issued.expires_at), true)?;
    equal(client.get_token("").expect_err("a token without an audience").code(), "INVALID_ARGUMENT")
}

/// Whether a type has a trait: the inherent constant exists only then, and hides the other one.
macro_rules! has {
    ($type:ty: $trait:path) => {{
        struct Probe<T>(T);
        #[allow(dead_code)]
        trait Lacks {
            const HAS: bool = false;
        }
        impl<T> Lacks for Probe<T> {}
        #[allow(dead_code)]
        impl<T: $trait> Probe<T> {
            const HAS: bool = true;
        }
        <Probe<$type>>::HAS
    }};
}

macro_rules! conversions {
    ($type:ty, $get:expr, $secret:expr) => {{
        let (one, other): ($type, $type) = ($get("one")?, $get("other")?);
        equal((has!($type: std::fmt::Display), has!($type: Default), has!($type: Clone)), (false, false, true))?;
        equal((one.clone() == one, one == other), (true, false))?;
        let texts = |each: &$type| [format!("{each:?}"), format!("{each:#?}"), format!("{each:02x?}"), format!("{each:.1?}")];
        let secret: &[u8] = $secret(&one);
        let tail = &secret[secret.len().saturating_sub(60)..][..12];
        let forms = [hex(tail), format!("{tail:?}").replace(['[', ']'], ""), String::from_utf8_lossy(tail).into_owned()];
        for (text, another) in texts(&one).iter().zip(texts(&other)) {
            equal((text[..8] == another[..8], forms.iter().any(|form| text.contains(form))), (false, false))?;
        }
    }};
}

fn secrets(client: &DstackClient, v1: &DstackClientV1) -> Outcome {
    use dstack_sdk::{DerivedKey, DerivedKeyV1, TlsKey, Token};
    // The PEM ends with the public key, which the certificate has too. 60 characters before this lies the private scalar.
    const SCALAR_END: usize = 140;
    fn part<T>(of: fn(&T) -> &[u8]) -> fn(&T) -> &[u8] {
        of
    }
    conversions!(DerivedKey, |name| client.get_key(name), part(|key: &DerivedKey| key.as_ref()));
    conversions!(DerivedKeyV1, |name| v1.get_key(name, KeyAlgorithm::Ed25519), part(|key: &DerivedKeyV1| &*key.key));
    conversions!(TlsKey, |_| client.get_tls_key(&Default::default()), part(|tls: &TlsKey| &tls.key.as_bytes()[..SCALAR_END]));
    conversions!(Token, |name| client.get_token(name), part(|issued: &Token| issued.token.as_bytes()));
    // The other SDKs give the same stand-in.
    let fixed = Token { token: "a.b.c".into(), spiffe_id: String::new(), expires_at: 0 };
    equal(&format!("{fixed:?}")[..32], "Bxag7O97IbUzSaV4D2zAdznI9xmtJCiQ")
}

fn epochs(client: &DstackClient) -> Outcome {
    let key = client.get_key("db")?;
    equal((key.epochs(), client.get_key_of_epochs("db", 0, 0)?), (Some((0, 0)), key))?;
    equal(client.get_key("")?.epochs(), Some((0, 0)))
}

fn challenges(client: &DstackClient, v1: &DstackClientV1) -> Outcome {
    // printf 'dstack-challenge:dstack/1\x12\x34\xde\xad\xbe\xef' | sha512sum
    let tagged =
        "75da4470278e80cdfc0602f14f5eb270fbf8992ae6ce170f0e623645729eb8464dd167a8ca27499ceb03233f9b6ef88968121ed786c136737a0533166043c50f";
    let bytes = *b"dstack/1\x12\x34\xde\xad\xbe\xef";
    // The v1 API answers in MessagePack, where bytes are a list of numbers.
    let number = |digits: &str| if digits < "80" { digits.to_owned() } else { format!("cc{digits}") };
    let listed: String = (0..128).step_by(2).map(|at| number(&tagged[at..at + 2])).collect();
    for (answer, data) in [
        (client.answer_challenge("64737461636b2f311234deadbeef")?, tagged),
        (client.answer_challenge(&bytes)?, tagged),
        (v1.answer_challenge("0x64737461636B2F311234DEADBEEF")?, &listed),
    ] {
        equal((answer.starts_with("{\"attestation\":\""), answer.contains(data)), (true, true))?;
    }
    let absent = DstackClient::at("/nowhere")?;
    let code = |challenge: &str| absent.answer_challenge(challenge).expect_err("an answer from nowhere").code().to_owned();
    for challenge in ["", "0x", "abc", "xy", "ab\n", &"00".repeat(65)] {
        equal(code(challenge).as_str(), "INVALID_CHALLENGE")?;
    }
    let path = std::env::temp_dir().join(format!("own-sdk-slow-{}.sock", std::process::id()));
    let (listener, slow) = (UnixListener::bind(&path)?, DstackClient::at(&path.to_string_lossy())?);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| slow.answer_challenge("ab"));
        }
        let _waiting: Vec<_> = listener.incoming().take(4).collect();
        std::fs::remove_file(&path)?;
        equal(code("ab").as_str(), "RESOURCE_EXHAUSTED")
    })?;
    equal(code("ab").as_str(), "UNREACHABLE")
}

fn failures(client: &DstackClient, tappd: &str) -> Outcome {
    for wrong in [DstackClient::at(tappd)?.version().err(), DstackClientV1::at(tappd)?.version().err()] {
        equal(wrong.is_some_and(|error| error.to_string().contains("is not the guest agent's socket")), true)?;
    }
    let refusal = client.get_quote(&[0; 65]).expect_err("a quote over 65 bytes");
    equal((refusal.code(), refusal.to_string().as_str()), ("INVALID_ARGUMENT", "Report data is too long"))?;
    let missing = DstackClient::at("/nowhere")?.get_key("a").expect_err("a key from nowhere");
    equal((missing.code(), missing.to_string().contains("mount it into the container")), ("UNREACHABLE", true))?;
    let path = std::env::temp_dir().join(format!("own-sdk-{}.sock", std::process::id()));
    let silent = UnixListener::bind(&path)?;
    let waiting = DstackClient::at(&path.to_string_lossy())?.with_timeout(Duration::from_millis(100)).get_key("a");
    std::fs::remove_file(&path)?;
    drop(silent);
    equal(waiting.expect_err("a key from a silent agent").code(), "TIMEOUT")
}

/// Runs one named check and prints its result on a line. The first failure ends the client.
fn check(name: &str, run: impl FnOnce() -> Outcome) -> Outcome {
    let outcome = run();
    println!("{} - {name}", if outcome.is_ok() { "ok" } else { "not ok" });
    outcome
}

fn equal<T: PartialEq + std::fmt::Debug>(got: T, want: T) -> Outcome {
    if got == want {
        return Ok(());
    }
    Err(format!("got {got:?}, want {want:?}").into())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
