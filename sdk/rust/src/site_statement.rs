//! The hashes of the statement of a site (spec/signed-data.md section 6).

use serde_json::{Value, json};
use sha2::{Digest, Sha256, Sha512};

pub(crate) type Hash = [u8; 32];

const MARK: &[u8] = b"dstack/1+site/1:";
const LEAST_RANDOM_BYTES: usize = 24;

pub(crate) fn is_site_challenge(challenge: &[u8]) -> bool {
    challenge.len() >= MARK.len() + LEAST_RANDOM_BYTES && challenge.starts_with(MARK)
}

pub(crate) struct SiteStatement {
    /// The digest of the keys, and the root of the challenges.
    pub(crate) content: Vec<u8>,
    pub(crate) report_data: [u8; 64],
    keys: Vec<String>,
    size: usize,
    /// The Merkle tree of RFC 9162, from the leaves upwards and without the root.
    levels: Vec<Vec<Hash>>,
}

impl SiteStatement {
    /// Of any keys and at least one challenge.
    pub(crate) fn new<'a>(keys: &[Hash], challenges: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut level: Vec<Hash> = challenges.map(|challenge| prefixed(0, challenge)).collect();
        let (size, mut levels) = (level.len(), Vec::new());
        while level.len() > 1 {
            // A last node that has no sibling moves up unchanged.
            let parent = |pair: &[Hash]| if pair.len() == 1 { pair[0] } else { prefixed(1, &pair.concat()) };
            let parents = level.chunks(2).map(parent).collect();
            levels.push(std::mem::replace(&mut level, parents));
        }
        let content = [&Sha256::digest(keys.concat())[..], &level.concat()].concat();
        let report_data = Sha512::new_with_prefix("dstack-site-v1:").chain_update(&content).finalize().into();
        Self { content, report_data, keys: keys.iter().map(hex::encode).collect(), size, levels }
    }

    /// The member `site` of the response to that challenge.
    pub(crate) fn site_of(&self, index: usize) -> Value {
        let siblings = self.levels.iter().enumerate().filter_map(|(height, nodes)| nodes.get((index >> height) ^ 1));
        let path: Vec<String> = siblings.map(hex::encode).collect();
        json!({ "keys": self.keys, "size": self.size, "index": index, "path": path })
    }
}

fn prefixed(prefix: u8, bytes: &[u8]) -> Hash {
    Sha256::new_with_prefix([prefix]).chain_update(bytes).finalize().into()
}
