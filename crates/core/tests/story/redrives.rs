//! What may be done with dead letters.

use std::collections::BTreeMap;

use proptest::prelude::*;
use ticketrail_core::command::{CancelRedrive, Command, DeadLetterFilter, StartRedrive, UseFormat};
use ticketrail_core::query::LEASE_EXPIRED;

use super::queue;
use crate::harness::Machine;

#[derive(Debug, Clone)]
pub(crate) enum RedriveAct {
    UseFormat,
    Start { queue: u8, destination: &'static str, discard: bool, rate: u32, max: u64, max_redrives: u32, only: Only },
    Cancel(u8),
}

/// Which dead letters are taken.
#[derive(Debug, Clone)]
pub(crate) enum Only {
    All,
    Code(&'static str),
    Reason(i32),
    Group(u8),
    Source(u8),
    Tagged,
    Key(&'static str),
    /// Those of the last so many milliseconds, or those before.
    Young(u64, bool),
    /// One of those that are there.
    One(u8),
}

impl RedriveAct {
    pub(crate) fn command(&self, machine: &Machine) -> Command {
        match self {
            RedriveAct::UseFormat => Command::UseFormat(UseFormat::newest()),
            RedriveAct::Cancel(pick) => Command::CancelRedrive(CancelRedrive { queue: Some(queue(*pick)) }),
            RedriveAct::Start { queue: pick, destination, discard, rate, max, max_redrives, only } => {
                Command::StartRedrive(StartRedrive {
                    queue: Some(queue(*pick)),
                    filter: only.filter(machine, *pick),
                    destination: (*destination).into(),
                    discard: *discard,
                    rate: *rate,
                    max: *max,
                    max_redrives: *max_redrives,
                    ..StartRedrive::default()
                })
            }
        }
    }
}

impl Only {
    fn filter(&self, machine: &Machine, pick: u8) -> Option<DeadLetterFilter> {
        let ago = |ms: u64| machine.model.clock.cluster.saturating_sub(ms);
        let any = DeadLetterFilter::default();
        Some(match self {
            Only::All => return None,
            Only::Code(code) => DeadLetterFilter { code: (*code).into(), ..any },
            Only::Reason(reason) => DeadLetterFilter { reasons: vec![*reason], ..any },
            Only::Group(group) => DeadLetterFilter { group: format!("g{group}"), ..any },
            Only::Source(pick) => DeadLetterFilter { source: queue(*pick).name, ..any },
            Only::Key(key) => DeadLetterFilter { key: Some((*key).into()), ..any },
            Only::Tagged => DeadLetterFilter { tags: BTreeMap::from([("shop".into(), "9".into())]), ..any },
            Only::Young(ms, true) => DeadLetterFilter { dead_from_ms: ago(*ms), ..any },
            Only::Young(ms, false) => DeadLetterFilter { dead_until_ms: ago(*ms), ..any },
            Only::One(nth) => {
                let index = machine.model.queue(&queue(pick));
                let messages = index.map(|index| machine.model.queues[index].messages.as_slice()).unwrap_or_default();
                let one = messages.get(usize::from(*nth) % messages.len().max(1));
                DeadLetterFilter { ids: one.map(|message| message.id.origin.into()).into_iter().collect(), ..any }
            }
        })
    }
}

pub(super) fn redrive_act() -> impl Strategy<Value = RedriveAct> {
    // Mostly the dead letters of `orders`.
    let queue = prop_oneof![8 => Just(1u8), 1 => 0u8..6];
    let destination = prop_oneof![9 => Just(""), 1 => Just("mail"), 1 => Just("missing"), 1 => Just("orders")];
    let only = prop_oneof![
        12 => Just(Only::All),
        2 => prop_oneof![Just("TIMEOUT"), Just("declined"), Just(LEASE_EXPIRED)].prop_map(Only::Code),
        1 => (1i32..5).prop_map(Only::Reason),
        1 => (1u8..4).prop_map(Only::Group),
        1 => (0u8..6).prop_map(Only::Source),
        1 => Just(Only::Tagged),
        1 => (0u64..20_000, any::<bool>()).prop_map(|(ms, young)| Only::Young(ms, young)),
        2 => any::<u8>().prop_map(Only::One),
    ];
    let rate = prop_oneof![8 => Just(0u32), 4 => 1u32..20, 1 => Just(100_001u32)];
    let most = (prop_oneof![6 => Just(0u64), 1 => 1u64..4], prop_oneof![4 => Just(0u32), 1 => 1u32..3]);
    let start = (queue.clone(), destination, proptest::bool::weighted(0.1), rate, most, only).prop_map(
        |(queue, destination, discard, rate, (max, max_redrives), only)| {
            // One thing wrong at a time.
            let destination = if rate > 100_000 { "" } else { destination };
            RedriveAct::Start { queue, destination, discard, rate, max, max_redrives, only }
        },
    );
    prop_oneof![2 => Just(RedriveAct::UseFormat), 12 => start, 1 => queue.prop_map(RedriveAct::Cancel)]
}
