//! Places for the calls on the HTTP port. There each call needs a connection, so calls that wait could shut out all others.
//!
//! Any call may take a place until only the port's reserve is left. Of the reserve, calls that wait can reach the first half, and
//! other calls all but an eighth, which is for probes. Within it a requester may have as many places as are still free, so one
//! that takes all it can leaves some for the next.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ticketrail_node::call::Requester;

use super::line::Line;

/// How long a call keeps its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Stay {
    /// Until the node has carried it out.
    Brief,
    /// It waits for a message or a singleton.
    Waiting,
}

impl Stay {
    /// The most calls in all at which such a call may still begin.
    pub(super) fn most(self, room: usize, reserve: usize) -> usize {
        room.saturating_sub(match self {
            Stay::Brief => reserve / 8,
            Stay::Waiting => reserve / 2,
        })
    }
}

/// The places of one port that are taken.
#[derive(Debug, Default)]
pub(super) struct Places {
    all: usize,
    last: u64,
    by_requester: HashMap<(Option<Requester>, Stay), usize>,
    /// The connections of the calls that wait, oldest first.
    waiting: BTreeMap<u64, Arc<Line>>,
}

impl Places {
    /// Closes the connection of the call that has waited longest, if more than `most` wait. Returns whether it did.
    pub(super) fn cut_beyond(&mut self, most: usize) -> bool {
        self.waiting.len() > most && self.waiting.pop_first().map(|(_, line)| line.cut()).is_some()
    }
}

/// A call in progress. Dropping this frees its place.
#[derive(Debug)]
pub(crate) struct Place {
    line: Arc<Line>,
    number: u64,
    key: (Option<Requester>, Stay),
}

impl Place {
    /// `None`: the requester has its share.
    pub(super) fn take(line: &Arc<Line>, requester: Option<Requester>, stay: Stay) -> Option<Self> {
        let (port, key) = (&line.port, (requester, stay));
        let (room, places) = (port.room(), &mut *port.places.lock());
        let own = places.by_requester.get(&key).copied().unwrap_or(0);
        if places.all + port.reserve >= room && places.all + own >= stay.most(room, port.reserve) {
            return None;
        }
        places.all += 1;
        places.last += 1;
        places.by_requester.insert(key.clone(), own + 1);
        if stay == Stay::Waiting {
            places.waiting.insert(places.last, line.clone());
        }
        Some(Self { line: line.clone(), number: places.last, key })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let places = &mut *self.line.port.places.lock();
        places.all -= 1;
        places.waiting.remove(&self.number);
        match places.by_requester.get_mut(&self.key) {
            Some(own) if *own > 1 => *own -= 1,
            Some(_) | None => _ = places.by_requester.remove(&self.key),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;
    use std::time::Duration;

    use ticketrail_api::Memory;

    use super::super::Connections;
    use super::*;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// The ports for gRPC and for HTTP, with so many files for both.
    fn ports(files: usize) -> [Arc<Connections>; 2] {
        Connections::sharing(files, 100, 64, Duration::from_secs(300), &Memory::default())
    }

    /// Begins calls, each on a connection of its own, until one is refused.
    fn fill(http: &Arc<Connections>, name: &str, stay: Stay) -> Vec<Place> {
        let begin = || {
            let line = http.admit(HERE).expect("a connection, if only to be refused");
            Place::take(&line, Some(Requester::identity(name)), stay).or_else(|| {
                http.leave(&line);
                None
            })
        };
        std::iter::from_fn(begin).collect()
    }

    #[tokio::test]
    async fn calls_that_wait_leave_room_for_other_calls_for_other_requesters_and_for_probes() {
        let [_, http] = ports(1_000);
        let taken = [("greedy", Stay::Waiting), ("second", Stay::Waiting), ("greedy", Stay::Brief)]
            .map(|(name, stay)| fill(&http, name, stay));
        assert_eq!(taken.each_ref().map(Vec::len), [100, 16, 20]);
        assert!(http.open() < http.room());
        drop(taken);
        let Places { all, by_requester, waiting, .. } = &*http.places.lock();
        assert_eq!((*all, by_requester.len(), waiting.len()), (0, 0, 0));
    }

    #[tokio::test]
    async fn http_gives_back_the_files_that_grpc_needs_and_still_takes_calls() {
        let [clients, http] = ports(164);
        let mut waiting = fill(&http, "worker", Stay::Waiting);
        assert_eq!(waiting.len(), 100);
        let lines: Vec<_> = (0..100).map(|_| clients.admit(HERE).expect("room")).collect();
        waiting.extract_if(.., |place| place.line.is_cut()).for_each(|place| http.leave(&place.line));
        assert_eq!((waiting.len(), http.room()), (32, 64));
        assert_eq!(fill(&http, "worker", Stay::Brief).len(), 12);
        lines.iter().for_each(|line| clients.leave(line));
        assert_eq!(http.room(), 164);
    }

    #[tokio::test]
    async fn idle_connections_give_back_their_files_too() {
        let [clients, http] = ports(164);
        let idle: Vec<_> = (0..164).map(|_| http.admit(HERE).expect("room")).collect();
        let _lines = [(); 3].map(|()| clients.admit(HERE).expect("room"));
        assert_eq!(idle.iter().filter(|line| line.is_cut()).count(), 3);
    }
}
