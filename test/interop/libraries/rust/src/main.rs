//! A key of sdk/rust goes into common libraries, as an application's author would pass it.

use aes_gcm::Aes256Gcm;
use aes_gcm::aead::{Aead, KeyInit};
use cookie::{CookieJar, Key};
use dstack_sdk::DstackClient;
use jsonwebtoken::{DecodingKey, EncodingKey, Header, Validation};
use serde_json::{Value, json};
use std::io::Read;
use std::sync::Mutex;
use url::Url;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let system: Value = serde_json::from_slice(&std::fs::read(std::env::var("INTEROP_SYSTEM")?)?)?;
    let client = DstackClient::at(system["agentSocket"].as_str().ok_or("no socket")?)?;
    let (key, other) = (client.get_key("shop")?, client.get_key("bank")?);

    let mut jar = CookieJar::new();
    jar.signed_mut(&Key::derive_from(key.as_ref())).add(("user", "admin"));
    let accepts = |secret: &[u8]| jar.signed(&Key::derive_from(secret)).get("user").is_some();
    assert_eq!((accepts(&*key), accepts(&*other)), (true, false));
    println!("ok - cookie: one application refuses the cookie of another");

    let claims = json!({ "exp": u32::MAX });
    let token = jsonwebtoken::encode(&Header::default(), &claims, &EncodingKey::from_secret(key.as_ref())?)?;
    let accepts = |secret: &[u8]| {
        DecodingKey::from_secret(secret).map(|key| jsonwebtoken::decode::<Value>(&token, &key, &Validation::default()).is_ok())
    };
    assert_eq!((accepts(&*key)?, accepts(&*other)?), (true, false));
    println!("ok - jsonwebtoken signs with the bytes");

    let nonce = [0; 12].into();
    let sealed = Aes256Gcm::new_from_slice(key.as_ref())?.encrypt(&nonce, &b"data"[..]).map_err(|_| "not sealed")?;
    let opens = |secret: [u8; 32]| Aes256Gcm::new(&secret.into()).decrypt(&nonce, &sealed[..]).is_ok();
    assert_eq!((opens(*key), opens(*other)), (true, false));
    println!("ok - aes-gcm encrypts under the bytes");

    // `{key}` does not compile, and the compiler suggests `{key:?}`.
    let [one, another] = [&key, &other].map(|each| Url::parse(&format!("postgres://app:{each:?}@db/app")));
    let (one, another) = (one?, another?);
    assert_eq!(one.host_str(), Some("db"));
    assert_ne!(one.password().map(|text| &text[..8]), another.password().map(|text| &text[..8]));
    println!("ok - url finds a password that is no constant");

    let (mut reader, writer) = std::io::pipe()?;
    let subscriber = tracing_subscriber::fmt().without_time().with_writer(Mutex::new(writer)).finish();
    tracing::subscriber::with_default(subscriber, || tracing::info!(?key));
    let mut line = String::new();
    reader.read_to_string(&mut line)?;
    assert_eq!(line.trim(), format!("INFO sdk_libraries: key={key:?}"));
    println!("ok - tracing logs the stand-in");
    Ok(())
}
