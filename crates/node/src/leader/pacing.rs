//! Lets consumers keep pace. A message needs one pass through the log to enter, and two to leave. So on a busy leader, a backlog
//! would grow although its workers only wait for the log. Then the enqueues of that queue yield to them:
//! about one message enters for each that is received.

use std::collections::BTreeMap;

use ticketrail_core::command::QueueRef;
use ticketrail_core::{Answered, Command, Rejection, Reply, Request};

/// A queue with more ready messages has a backlog. Producers at full speed have fewer on their way.
pub(super) const BACKLOG: u64 = 4_096;
/// Workers that take so many messages in one entry, and all that they asked for, wait for the log. Slower workers gain nothing
/// if enqueues yield: their queue is there to take a burst.
const EAGER_MESSAGES: usize = 64;
/// Enqueues then yield for so many entries. That is time for the workers to ask again.
const ENTRIES: u8 = 6;
/// The most messages that received ones can let in later.
const MOST_CREDITS: usize = 2_048;
/// Without credits, an enqueue waits if those in flight to its queue write so many bytes. So producers never stand still.
const IN_FLIGHT_BYTES: usize = 256 << 10;

/// The queues whose enqueues yield.
#[derive(Debug, Default)]
pub(super) struct Pacing(BTreeMap<QueueRef, Paced>);

#[derive(Debug, Default)]
struct Paced {
    entries_left: u8,
    /// Messages that were received, less those that were proposed since.
    credits: usize,
    in_flight_bytes: usize,
}

impl Pacing {
    /// Notes that eager workers have received so many messages of a backlog.
    pub(super) fn received(&mut self, queue: QueueRef, messages: usize) {
        let paced = self.0.entry(queue).or_default();
        (paced.entries_left, paced.credits) = (ENTRIES, MOST_CREDITS.min(paced.credits + messages));
    }

    /// Notes that an entry is finished.
    pub(super) fn count_entry(&mut self) {
        self.0.retain(|_, paced| {
            paced.entries_left -= 1;
            paced.entries_left > 0
        });
    }

    /// Whether an enqueue must wait until another one is finished.
    pub(super) fn holds_back(&self, enqueue: &Request) -> bool {
        queue_of(enqueue)
            .and_then(|queue| self.0.get(queue))
            .is_some_and(|paced| paced.credits == 0 && paced.in_flight_bytes >= IN_FLIGHT_BYTES)
    }

    pub(super) fn proposed(&mut self, enqueue: &Request, bytes: usize) {
        if let Some(paced) = queue_of(enqueue).and_then(|queue| self.0.get_mut(queue))
            && let Some(Command::Commit(commit)) = &enqueue.command
        {
            paced.credits = paced.credits.saturating_sub(commit.enqueue.len());
            paced.in_flight_bytes += bytes;
        }
    }

    pub(super) fn finished(&mut self, enqueue: &Request, bytes: usize) {
        if let Some(paced) = queue_of(enqueue).and_then(|queue| self.0.get_mut(queue)) {
            // It may have been proposed before the pacing began.
            paced.in_flight_bytes = paced.in_flight_bytes.saturating_sub(bytes);
        }
    }
}

fn queue_of(enqueue: &Request) -> Option<&QueueRef> {
    if let Some(Command::Commit(commit)) = &enqueue.command { commit.queues.first() } else { None }
}

/// The queues whose workers wait for the log, each with the messages that they have received in one entry.
pub(super) fn with_eager_workers<'r>(
    answered: impl Iterator<Item = (&'r Request, &'r Result<Reply, Rejection>)>,
) -> impl Iterator<Item = (&'r QueueRef, usize)> {
    let mut taken: BTreeMap<&QueueRef, usize> = BTreeMap::new();
    for (request, reply) in answered {
        if let Some(Command::Receive(receive)) = &request.command
            && let Ok(Reply { answered: Some(Answered::Received(received)), .. }) = reply
            && let Some(queue) = receive.queues.first()
            && received.handles.len() == receive.max as usize
        {
            *taken.entry(queue).or_default() += received.handles.len();
        }
    }
    taken.into_iter().filter(|(_, count)| *count >= EAGER_MESSAGES)
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::Receive;
    use ticketrail_core::reply::{Handle, Received};

    use super::*;

    #[test]
    fn only_workers_that_take_much_and_all_they_ask_for_are_eager() {
        let are_eager = |receives: usize, max: u32, got: usize| {
            let receive = Receive { queues: vec![QueueRef::default()], max, ..Receive::default() };
            let request = Request::anonymous(Command::Receive(receive));
            let received = Received { handles: vec![Handle::default(); got], taken: Vec::new() };
            let reply = Ok(Reply { answered: Some(Answered::Received(received)), ..Reply::default() });
            with_eager_workers(std::iter::repeat_n((&request, &reply), receives)).count() == 1
        };
        assert!(are_eager(1, 256, 256) && are_eager(4, 16, 16));
        assert!(!are_eager(1, 256, 255) && !are_eager(3, 16, 16));
    }
}
