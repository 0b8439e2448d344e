//! Checks private parts of the Rust SDK (endpoint-keys.test.ts): the vectors, and the time of a replaced key.
#![allow(dead_code)]

#[path = "../../../../../../sdk/rust/src/certificate_key.rs"]
mod certificate_key;
#[path = "../../../../../../sdk/rust/src/site_keys.rs"]
mod site_keys;
#[path = "../../../../../../sdk/rust/src/site_statement.rs"]
mod site_statement;

use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The arguments are two files with a certificate each. The second replaces the first.
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let vectors: Vec<Value> = serde_json::from_str(include_str!("../../../../../vectors/site-statement.json"))?;
    for vector in &vectors {
        let list = |name: &str| vector[name].as_array().expect("a list");
        let bytes = |each: &Value| hex::decode(each.as_str().expect("a text")).expect("hex");
        let keys: Vec<_> = list("keys").iter().map(|key| bytes(key).try_into().expect("32 bytes")).collect();
        let challenges: Vec<_> = list("challenges").iter().map(bytes).collect();
        let statement = site_statement::SiteStatement::new(&keys, challenges.iter().map(Vec::as_slice));
        assert_eq!(hex::encode(statement.report_data), vector["reportData"]);
        for (index, path) in list("paths").iter().enumerate() {
            let site = json!({ "keys": vector["keys"], "size": challenges.len(), "index": index, "path": path });
            assert_eq!(statement.site_of(index), site);
        }
    }

    let files: Vec<_> = std::env::args().skip(1).collect();
    let mut keys = site_keys::SiteKeys::new(vec![files[0].clone().into()]);
    std::fs::copy(&files[1], &files[0])?;
    let mut after = |seconds| keys.read(Instant::now() + Duration::from_secs(seconds), &|problem| panic!("{problem}"));
    assert_eq!([86_400, 86_700, 87_000].map(|seconds| after(seconds).len()), [2, 2, 1]);
    print!("{} vectors", vectors.len());
    Ok(())
}
