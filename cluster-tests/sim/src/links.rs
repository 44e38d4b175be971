//! The connections between nodes, for faults that the simulated network lacks: it never resets a connection, and a crashed host
//! is always silent.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Context;

use futures::task::AtomicWaker;
use parking_lot::Mutex;

/// The connections between all nodes. Clones share them.
#[derive(Clone, Default)]
pub struct Links(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// The hosts on which no process runs.
    closed: BTreeSet<String>,
    /// Pairs of hosts between which a proxy or a firewall refuses connections, the caller first.
    refused: BTreeSet<(String, String)>,
    open: Vec<Weak<Link>>,
}

/// One connection between two nodes.
pub struct Link {
    hosts: [String; 2],
    is_reset: AtomicBool,
    reader: AtomicWaker,
}

impl Link {
    /// Fails once the connection is reset. The task is woken when that happens.
    pub fn check(&self, context: &Context<'_>) -> io::Result<()> {
        self.reader.register(context.waker());
        if self.is_reset.load(Ordering::Relaxed) { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(()) }
    }
}

impl Links {
    /// Begins a connection, unless it is refused.
    pub fn open(&self, from: &str, to: &str) -> io::Result<Arc<Link>> {
        let mut inner = self.0.lock();
        if inner.closed.contains(to) || inner.refused.contains(&(from.to_owned(), to.to_owned())) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let link =
            Arc::new(Link { hosts: [from, to].map(str::to_owned), is_reset: false.into(), reader: AtomicWaker::new() });
        inner.open.retain(|link| link.strong_count() > 0);
        inner.open.push(Arc::downgrade(&link));
        Ok(link)
    }

    /// Resets the connections between two hosts, whichever has opened them.
    pub fn reset(&self, one: &str, other: &str) {
        let open: Vec<_> = self.0.lock().open.iter().filter_map(Weak::upgrade).collect();
        for link in open.iter().filter(|link| link.hosts == [one, other] || link.hosts == [other, one]) {
            link.is_reset.store(true, Ordering::Relaxed);
            link.reader.wake();
        }
    }

    /// Says whether a host refuses all connections, because its process has ended.
    pub fn set_closed(&self, host: &str, is_closed: bool) {
        let closed = &mut self.0.lock().closed;
        if is_closed {
            closed.insert(host.to_owned())
        } else {
            closed.remove(host)
        };
    }

    /// Says whether new connections from one host to another are refused.
    pub fn set_refused(&self, from: &str, to: &str, is_refused: bool) {
        let (refused, pair) = (&mut self.0.lock().refused, (from.to_owned(), to.to_owned()));
        if is_refused {
            refused.insert(pair)
        } else {
            refused.remove(&pair)
        };
    }
}
