//! Collects the site challenges that wait, so that one piece of evidence answers them all.

use crate::Error;
use crate::caller::{Caller, in_thread, locked};
use crate::site_places::SitePlace;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

/// An endpoint.
pub(crate) trait AnswersBatch: Send + Sync {
    /// Settles each caller.
    fn answer_batch(self: Arc<Self>, batch: Vec<(Vec<u8>, Caller)>);
}

struct Waiting {
    endpoint: Arc<dyn AnswersBatch>,
    challenge: Vec<u8>,
    caller: Caller,
}

struct Queue {
    /// By the order of arrival.
    waiting: BTreeMap<u64, Waiting>,
    arrivals: u64,
    has_thread: bool,
}

/// All endpoints of a process take turns, so that the application's own call waits for one shared quote at most.
static QUEUE: Mutex<Queue> = Mutex::new(Queue { waiting: BTreeMap::new(), arrivals: 0, has_thread: false });

/// To drop it is to leave.
pub(crate) struct Ticket {
    number: u64,
    _place: SitePlace,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        locked(&QUEUE).waiting.remove(&self.number);
    }
}

pub(crate) fn join(
    endpoint: Arc<dyn AnswersBatch>,
    challenge: Vec<u8>,
    peer: Option<IpAddr>,
    caller: Caller,
) -> Result<Ticket, Error> {
    let place = SitePlace::take(peer)?;
    let mut queue = locked(&QUEUE);
    if !queue.has_thread {
        in_thread(|| {
            while let Some((endpoint, batch)) = next_batch() {
                endpoint.answer_batch(batch);
            }
        })?;
        queue.has_thread = true;
    }
    queue.arrivals += 1;
    let number = queue.arrivals;
    queue.waiting.insert(number, Waiting { endpoint, challenge, caller });
    Ok(Ticket { number, _place: place })
}

type Batch = (Arc<dyn AnswersBatch>, Vec<(Vec<u8>, Caller)>);

/// All callers of the endpoint whose caller has waited longest. Without any, the thread must end.
fn next_batch() -> Option<Batch> {
    let mut queue = locked(&QUEUE);
    queue.has_thread = !queue.waiting.is_empty();
    let endpoint = Arc::clone(&queue.waiting.values().next()?.endpoint);
    let is_own = |(_, each): &(u64, Waiting)| Arc::ptr_eq(&each.endpoint, &endpoint);
    let (own, others): (BTreeMap<_, _>, _) = std::mem::take(&mut queue.waiting).into_iter().partition(is_own);
    queue.waiting = others;
    Some((endpoint, own.into_values().map(|each| (each.challenge, each.caller)).collect()))
}
