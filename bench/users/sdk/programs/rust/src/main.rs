//! Calls the agent through the Rust SDK, with the orders of orders.ts. The argument is the agent's socket.

use dstack_sdk::{DstackClient, SignatureAlgorithm};
use serde_json::Value;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = DstackClient::at(&std::env::args().nth(1).ok_or("the socket is missing")?)?;
    for line in std::io::stdin().lines() {
        let order: Value = serde_json::from_str(&line?)?;
        if let Some(names) = order["names"].as_array() {
            for name in names {
                client.get_key(name.as_str().ok_or("a name is no text")?)?;
            }
        } else {
            let data = std::fs::read(order["file"].as_str().ok_or("the file is missing")?)?;
            for _ in 0..order["calls"].as_u64().ok_or("the number of calls is missing")? {
                client.sign(SignatureAlgorithm::Ed25519, &data)?;
            }
        }
        println!("null");
    }
    Ok(())
}
