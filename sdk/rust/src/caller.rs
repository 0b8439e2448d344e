//! Hands an answer from the thread that asks the agent to a caller of the endpoint, on any runtime or none.

use crate::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// JSON in two parts. The first is large, and many responses share it.
pub(crate) type Body = (Arc<str>, String);
pub(crate) type Outcome = Result<Body, Error>;

#[derive(Clone, Default)]
pub(crate) struct Caller(Arc<Mutex<(Option<Outcome>, Option<Waker>)>>);

impl Caller {
    pub(crate) fn settle(&self, outcome: Outcome) {
        let (_, waker) = std::mem::replace(&mut *locked(&self.0), (Some(outcome), None));
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub(crate) fn poll(&self, context: &Context<'_>) -> Poll<Outcome> {
        let mut state = locked(&self.0);
        state.1 = Some(context.waker().clone());
        state.0.take().map_or(Poll::Pending, Poll::Ready)
    }
}

/// A panic of the application's thread must not end the endpoint for all others.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn in_thread(work: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    let thread = std::thread::Builder::new().name("dstack-evidence".to_owned()).spawn(work);
    thread.map(drop).map_err(|cause| Error::new("INTERNAL_ERROR", format!("no thread can be started: {cause}")))
}
