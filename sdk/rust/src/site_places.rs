//! How many site challenges may wait in one process.

use crate::Error;
use crate::caller::locked;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;

const PLACES: usize = 4096;
/// Behind a proxy all callers have one address. So this share holds only once half of the places are taken.
const SHARE: usize = 8;

struct Taken {
    all: usize,
    by_network: BTreeMap<Vec<u8>, usize>,
}

static TAKEN: Mutex<Taken> = Mutex::new(Taken { all: 0, by_network: BTreeMap::new() });

/// The place of one caller, until it is dropped.
pub(crate) struct SitePlace {
    network: Vec<u8>,
}

impl SitePlace {
    pub(crate) fn take(peer: Option<IpAddr>) -> Result<Self, Error> {
        let (network, mut taken) = (network_of(peer), locked(&TAKEN));
        let own = taken.by_network.get(&network).copied().unwrap_or(0);
        if taken.all >= PLACES || (taken.all >= PLACES / 2 && own >= SHARE) {
            return Err(Error::new("RESOURCE_EXHAUSTED", "too many challenges are waiting"));
        }
        taken.all += 1;
        taken.by_network.insert(network.clone(), own + 1);
        Ok(Self { network })
    }
}

impl Drop for SitePlace {
    fn drop(&mut self) {
        let mut taken = locked(&TAKEN);
        taken.all -= 1;
        if let Some((network, own @ 2..)) = taken.by_network.remove_entry(&self.network) {
            taken.by_network.insert(network, own - 1);
        }
    }
}

/// One host has a whole /64 of IPv6.
fn network_of(peer: Option<IpAddr>) -> Vec<u8> {
    match peer {
        None => Vec::new(),
        Some(IpAddr::V4(address)) => address.octets().to_vec(),
        Some(IpAddr::V6(address)) => match address.to_ipv4_mapped() {
            Some(mapped) => mapped.octets().to_vec(),
            None => address.octets()[..8].to_vec(),
        },
    }
}
