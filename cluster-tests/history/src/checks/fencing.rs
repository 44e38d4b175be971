//! I6: fencing, both ways. Only the live lease settles; and a live lease is not refused. The lease clock decides, which
//! stands still while nothing can commit.

use std::collections::BTreeMap;

use super::{After, Applying, Check, Findings};
use crate::case::{Case, MS};
use crate::format::{Applied, AuditLine, Command, Position, SettleOutcome, Verdict};

#[derive(Default)]
pub(super) struct Fencing {
    /// The term of the last line, and the outages that it told of.
    told: (u64, u64),
    /// By the index of each entry that tells of a new outage: the milliseconds of all outages up to it.
    outages: BTreeMap<u64, u64>,
}

impl Fencing {
    fn note_outage(&mut self, line: &AuditLine) {
        let (term, outage) = std::mem::replace(&mut self.told, (line.term, line.outage));
        if term == line.term && line.outage > outage {
            self.outages.insert(line.cp.index, self.outages_until(line.cp.index).saturating_add(line.outage - outage));
        }
    }

    fn outages_until(&self, index: u64) -> u64 {
        self.outages.range(..=index).next_back().map_or(0, |(_, ms)| *ms)
    }

    /// Nanoseconds between two entries in which a leader could commit nothing.
    fn outages_between(&self, from: Option<Position>, to: Option<Position>) -> u64 {
        let until = |at: Option<Position>| at.map_or(0, |at| self.outages_until(at.index));
        until(to).saturating_sub(until(from)).saturating_mul(MS)
    }
}

impl Check for Fencing {
    fn name(&self) -> &'static str {
        "I6 only a live lease settles"
    }

    fn applied(&mut self, at: &Applying<'_>, out: &mut Findings) {
        self.note_outage(at.line);
        let (Command::Commit { s, .. }, Applied::Committed { s: outcomes, .. }) = (&at.line.c, &at.line.r) else {
            return;
        };
        if at.line.replay.is_some() {
            return;
        }
        let whose = || at.op.map_or_else(String::new, |op| format!(", {}", at.case.story.name(op)));
        for (number, (part, outcome)) in s.iter().zip(outcomes).enumerate() {
            // The same lease may come twice in one request; the first one decides.
            if s[..number].iter().any(|before| before.tok == part.tok) {
                continue;
            }
            let live = at.leases.is_live(part.tok, at.line.lc);
            let (cp, how) = (at.line.cp, part.how);
            match outcome {
                SettleOutcome::No(refusal) if refusal.why == "LEASE_LOST" => out.expect(!live, || {
                    format!("at position {cp}{}: {how:?} was refused with {refusal}, but the lease was live", whose())
                }),
                SettleOutcome::No(_) => {}
                SettleOutcome::Acked
                | SettleOutcome::Dead { .. }
                | SettleOutcome::Delayed { .. }
                | SettleOutcome::Readied
                | SettleOutcome::Extended { .. }
                | SettleOutcome::Purged
                | SettleOutcome::Expired
                | SettleOutcome::Dropped
                | SettleOutcome::Gone
                | SettleOutcome::Unseen => out.expect(live, || {
                    format!("at position {cp}{}: {how:?} took effect ({outcome:?}), but the lease was over", whose())
                }),
            }
        }
    }

    fn end(&mut self, case: &Case, after: &After<'_>, out: &mut Findings) {
        let story = &case.story;
        for (number, got) in (0u32..).zip(&story.got).filter(|(_, got)| !got.taken) {
            let receive = &story.ops[got.op as usize];
            let mut until = receive.t1.saturating_add(case.lease(got));
            for settle in case.index.settles(number) {
                let settle = &story.settles[*settle as usize];
                let op = &story.ops[settle.op as usize];
                let stood = match after.lines {
                    0 => case.stalled(receive.t0, op.t0),
                    1.. => self.outages_between(receive.cp(), op.cp()),
                };
                let slack = case.slack(until.saturating_sub(receive.t0)) + case.leaderless(receive.t0, op.t0);
                let slack = slack.saturating_add(stood);
                if settle.told.took_effect() {
                    out.expect(op.t0 <= until.saturating_add(slack), || {
                        let late = op.t0.saturating_sub(until) / MS;
                        format!(
                            "{}: {:?} took effect, but it began {late} ms after the lease of {} had ended",
                            story.name(settle.op),
                            settle.how,
                            case.delivery(got)
                        )
                    });
                }
                if let Verdict::Extend { lease } = settle.how {
                    let lease = if lease == 0 { case.bounds(got.queue).lease.1 } else { lease };
                    until = until.max(op.t1.saturating_add(lease.saturating_mul(MS)));
                }
            }
        }
    }
}
