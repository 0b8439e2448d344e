//! The driver of the Rust SDK (three-sdks.ts).

use dstack_sdk::{DstackClient, DstackClientV1, Error, KeyAlgorithm, SignatureAlgorithm};
use serde_json::{Value, json};

fn main() -> Result<(), serde_json::Error> {
    let requests: Vec<Value> = serde_json::from_reader(std::io::stdin())?;
    let outcome = |request| match make(request) {
        Ok(text) => json!({ "code": "OK", "kmsCode": null, "text": text }),
        Err(error) => json!({ "code": error.code(), "kmsCode": error.kms_code(), "text": error.to_string() }),
    };
    let per_thread = requests.len().div_ceil(if std::env::var_os("CALLS_AT_ONCE").is_some() { 2000 } else { 1 });
    let shares = requests.chunks(per_thread.max(1));
    let start = &std::sync::Barrier::new(shares.len());
    let outcomes: Vec<Value> = std::thread::scope(|scope| {
        let threads: Vec<_> = shares
            .map(|share| {
                scope.spawn(move || {
                    start.wait();
                    share.iter().map(outcome).collect::<Vec<_>>()
                })
            })
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no panic")).collect()
    });
    serde_json::to_writer(std::io::stdout(), &outcomes)
}

fn make(request: &Value) -> Result<String, Error> {
    let socket = request["socket"].as_str().expect("a socket");
    let timeout = std::time::Duration::from_millis(request["timeoutMs"].as_u64().unwrap_or(30_000));
    let (client, v1) = (DstackClient::at(socket)?.with_timeout(timeout), DstackClientV1::at(socket)?);
    let arguments = request["arguments"].as_array().expect("arguments");
    let text = |at: usize| arguments[at].as_str().expect("a text");
    let bytes = |at: usize| text(at).as_bytes();
    let epochs: Vec<u32> = arguments.iter().filter_map(|each| each.as_u64()?.try_into().ok()).collect();
    let for_key = || if text(1) == "ed25519" { KeyAlgorithm::Ed25519 } else { KeyAlgorithm::Secp256k1 };
    let for_signature =
        || if text(0) == "ed25519" { SignatureAlgorithm::Ed25519 } else { SignatureAlgorithm::Secp256k1 };
    match (request["call"].as_str().expect("a call"), &epochs[..]) {
        ("getKey", &[root, app]) => client.get_key_of_epochs(text(0), root, app).map(hex::encode),
        ("getKey", _) => client.get_key(text(0)).map(hex::encode),
        ("getTlsKey", _) => client.get_tls_key(&Default::default()).map(nothing),
        ("getToken", _) => client.get_token(text(0)).map(nothing),
        ("answerChallenge", _) => client.answer_challenge(text(0)).map(nothing),
        ("getQuote", _) => client.get_quote(bytes(0)).map(nothing),
        ("attest", _) => client.attest(bytes(0)).map(nothing),
        ("info", _) => client.info().map(nothing),
        ("gpuInfo", _) => client.gpu_info().map(nothing),
        ("emitEvent", _) => client.emit_event(text(0), bytes(1)).map(nothing),
        ("sign", _) => client.sign(for_signature(), bytes(1)).map(nothing),
        ("verify", _) => client.verify(for_signature(), bytes(1), bytes(2), bytes(3)).map(nothing),
        ("isReachable", _) => Ok(client.is_reachable().to_string()),
        ("version", _) => client.version().map(nothing),
        ("v1.getKey", &[root, app]) => {
            v1.get_key_of_epochs(text(0), for_key(), root, app).map(|key| hex::encode(key.key))
        }
        ("v1.getKey", _) => v1.get_key(text(0), for_key()).map(|key| hex::encode(key.key)),
        ("v1.issueCert", _) => v1.issue_cert(&Default::default()).map(nothing),
        ("v1.answerChallenge", _) => v1.answer_challenge(text(0)).map(nothing),
        ("v1.attest", _) => v1.attest(bytes(0), false).map(nothing),
        ("v1.attestGpu", _) => v1.attest_gpu(bytes(0).try_into().expect("32 bytes")).map(nothing),
        ("v1.info", _) => v1.info().map(nothing),
        ("v1.version", _) => v1.version().map(nothing),
        (call, _) => panic!("the driver has no call {call}"),
    }
}

fn nothing<T>(_: T) -> String {
    String::new()
}
