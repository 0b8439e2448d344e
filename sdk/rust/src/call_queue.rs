//! The calls of a process take turns, so that a burst needs neither many files nor many of the agent's connections.

use crate::caller::locked;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Calls in progress in one queue. As many connections are kept, so a burst opens no others.
const MAX_IN_PROGRESS: usize = 16;
/// A queue with responses this quick will end. One of slow quotes could grow for ever, so its calls time out.
const QUICK: Duration = Duration::from_secs(1);

/// The process, because a fork has none of its parent's other threads, then the endpoint and the method.
type Name = (u32, Option<String>, &'static str);

/// Each method of each agent has its own queue, so calls that wait for a quote or for the KMS hold up no other method.
static QUEUES: Mutex<BTreeMap<Name, Queue>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Queue {
    in_progress: usize,
    /// By the order of arrival. A call that another thread removes has got that thread's place.
    waiting: BTreeMap<u64, Thread>,
    arrivals: u64,
    answered_at: Option<Instant>,
    quick_at: Option<Instant>,
}

/// The place of one call, until it is dropped.
pub(crate) struct Turn {
    name: Name,
    begun_at: Instant,
    /// For the call itself. Its wait counts only since the agent's last response.
    pub(crate) time_left: Duration,
    pub(crate) is_answered: bool,
}

impl Turn {
    /// Blocks until the call may begin. It is `None` if the call has waited too long.
    pub(crate) fn take(endpoint: Option<&str>, path: &'static str, timeout: Duration) -> Option<Self> {
        let (name, queued_at) = ((std::process::id(), endpoint.map(str::to_owned), path), Instant::now());
        let left_since = |moment: Option<Instant>| {
            timeout.saturating_sub(moment.map_or(queued_at, |moment| moment.max(queued_at)).elapsed())
        };
        let mut queues = locked(&QUEUES);
        let mut queue = queues.entry(name.clone()).or_default();
        queue.arrivals += 1;
        let number = queue.arrivals;
        if queue.in_progress < MAX_IN_PROGRESS {
            queue.in_progress += 1;
        } else {
            queue.waiting.insert(number, thread::current());
        }
        while queue.waiting.contains_key(&number) {
            let wait = left_since(queue.quick_at);
            if wait.is_zero() {
                queue.waiting.remove(&number);
                return None;
            }
            drop(queues);
            thread::park_timeout(wait);
            queues = locked(&QUEUES);
            queue = queues.entry(name.clone()).or_default();
        }
        Some(Self { time_left: left_since(queue.answered_at), name, begun_at: Instant::now(), is_answered: false })
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queues = locked(&QUEUES);
        let Some(queue) = queues.get_mut(&self.name) else { return };
        if self.is_answered {
            queue.answered_at = Some(Instant::now());
            if self.begun_at.elapsed() < QUICK {
                queue.quick_at = queue.answered_at;
            }
        }
        match queue.waiting.pop_first() {
            Some((_, next)) => next.unpark(),
            None if queue.in_progress > 1 => queue.in_progress -= 1,
            None => drop(queues.remove(&self.name)),
        }
    }
}
