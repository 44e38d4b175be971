//! The progress of the orders while the demo runs, read from the growing ledgers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ticketrail_demo::ledger::Tail;

use super::ledger::{AckOutcome, ProducerLine, WorkerLine};
use super::stage::Stage;

/// The titles and colours of the counts in [`Tally::counts`].
pub(crate) const STATES: [(&str, &str); 6] = [
    ("acknowledged", "blue"),
    ("ordered", "blue"),
    ("paid", "blue"),
    ("in stock", "blue"),
    ("confirmed", "green"),
    ("dead-lettered", "yellow"),
];

/// The data from the ledgers so far.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    orders: usize,
    producers: Vec<Tail>,
    workers: Vec<(Stage, Tail)>,
    pub(crate) producer_lines: Vec<ProducerLine>,
    pub(crate) worker_lines: BTreeMap<Stage, Vec<WorkerLine>>,
    acknowledged: BTreeSet<String>,
    finished: BTreeMap<Stage, BTreeSet<String>>,
    dead_lettered: BTreeSet<String>,
    last_acknowledged_ns: u64,
}

impl Tally {
    pub(crate) fn new(orders: usize) -> Self {
        Self { orders, ..Self::default() }
    }

    /// Starts to read a producer's ledger.
    pub(crate) fn follow_producer(&mut self, ledger: &Path) {
        self.producers.push(Tail::new(ledger));
    }

    /// Starts to read the ledger of a worker of `stage`.
    pub(crate) fn follow_worker(&mut self, stage: Stage, ledger: &Path) {
        self.workers.push((stage, Tail::new(ledger)));
    }

    /// Reads the new lines.
    pub(crate) fn read(&mut self) -> anyhow::Result<()> {
        for tail in &mut self.producers {
            for line in tail.read::<ProducerLine>()? {
                if let ProducerLine::Acknowledged { order, at_ns, .. } = &line {
                    self.acknowledged.insert(order.clone());
                    self.last_acknowledged_ns = self.last_acknowledged_ns.max(*at_ns);
                }
                self.producer_lines.push(line);
            }
        }
        for (stage, tail) in &mut self.workers {
            let lines = self.worker_lines.entry(*stage).or_default();
            for line in tail.read::<WorkerLine>()? {
                if let WorkerLine::Settled { invocation, outcome, .. } = &line {
                    let ends = match outcome {
                        AckOutcome::Acked => Some(self.finished.entry(*stage).or_default()),
                        AckOutcome::DeadLettered => Some(&mut self.dead_lettered),
                        AckOutcome::Again | AckOutcome::LeaseLost | AckOutcome::Refused | AckOutcome::Unknown => None,
                    };
                    if let Some(ends) = ends {
                        ends.insert(invocation.order.clone());
                    }
                }
                lines.push(line);
            }
        }
        Ok(())
    }

    /// How many orders are acknowledged, finished at each stage, and dead-lettered.
    pub(crate) fn counts(&self) -> [usize; STATES.len()] {
        let [ordered, paid, stocked, confirmed] =
            Stage::ALL.map(|stage| self.finished.get(&stage).map_or(0, BTreeSet::len));
        [self.acknowledged(), ordered, paid, stocked, confirmed, self.dead_lettered.len()]
    }

    /// Orders acknowledged to a producer.
    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    /// Whether an order was acknowledged after this time.
    pub(crate) fn acknowledged_after(&self, ns: u64) -> bool {
        self.last_acknowledged_ns > ns
    }

    /// Whether every order has been acknowledged.
    pub(crate) fn all_acknowledged(&self) -> bool {
        self.acknowledged.len() >= self.orders
    }

    /// Whether every order has passed the last stage or is dead-lettered.
    pub(crate) fn all_ended(&self) -> bool {
        let [.., confirmed, dead_lettered] = self.counts();
        confirmed + dead_lettered >= self.orders
    }

    /// Whether a worker has started on a later delivery of this message.
    pub(crate) fn redelivered(&self, message: &str, receive_count: u32) -> bool {
        self.worker_lines.values().flatten().any(|line| match line {
            WorkerLine::Invoked(invocation) | WorkerLine::Settled { invocation, .. } => {
                invocation.message == message && invocation.receive_count > receive_count
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_demo::ledger::Ledger;

    use super::super::ledger::{Charge, Invocation};
    use super::*;

    #[test]
    fn a_tally_follows_the_ledgers() {
        let dir = tempfile::tempdir().expect("a directory");
        let (producer, first, last) = (dir.path().join("p"), dir.path().join("f"), dir.path().join("l"));
        let mut tally = Tally::new(1);
        tally.follow_producer(&producer);
        tally.follow_worker(Stage::Orders, &first);
        tally.follow_worker(Stage::Confirmation, &last);
        tally.read().expect("nothing there yet");
        assert!(!tally.all_acknowledged() && !tally.all_ended());

        let acknowledged = ProducerLine::Acknowledged {
            order: "a".to_owned(),
            message: "m".to_owned(),
            replayed: false,
            cut: false,
            at_ns: 7,
        };
        Ledger::open(&producer).and_then(|mut ledger| ledger.append_synced(&[acknowledged])).expect("written");
        let lines = |message: &str, child: Option<&str>| {
            let invocation = Invocation {
                order: "a".to_owned(),
                message: message.to_owned(),
                receive_count: 2,
                charge: Charge::None,
                invoked_ns: 8,
            };
            let settled = WorkerLine::Settled {
                invocation: invocation.clone(),
                outcome: AckOutcome::Acked,
                child: child.map(str::to_owned),
                replayed: false,
                at_ns: 9,
            };
            [WorkerLine::Invoked(invocation), settled]
        };
        Ledger::open(&first).and_then(|mut ledger| ledger.append_synced(&lines("m", Some("n")))).expect("written");
        tally.read().expect("read");
        assert!(tally.all_acknowledged() && !tally.all_ended());
        Ledger::open(&last).and_then(|mut ledger| ledger.append_synced(&lines("o", None))).expect("written");
        tally.read().expect("read");
        assert!(tally.all_ended());
        assert!(tally.acknowledged_after(6) && !tally.acknowledged_after(7));
        assert!(tally.redelivered("m", 1) && !tally.redelivered("m", 2) && !tally.redelivered("q", 1));
        assert_eq!(tally.counts(), [1, 1, 0, 0, 1, 0]);
    }
}
