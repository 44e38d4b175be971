//! What the demo breaks, and what came of it. A fault without effect proves nothing, so each of them is checked.

use std::time::Instant;

use ticketrail_demo::child;
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::course::{Course as _, FAULT_WITHIN, LeaderKill};

use super::polyglot::Twins;
use super::run::Run;
use crate::Worker;
use crate::desk::Attempt;
use crate::outside::Name;
use crate::outside::company::Flaws;

/// The faults in order. Each is due when this percentage of the orders is accepted, but not before the one above is over.
const SCRIPT: [(usize, Fault); 10] = [
    (6, Fault::KillLeader),
    (14, Fault::KillWorker(Worker::Payment)),
    (22, Fault::PauseGateway),
    (34, Fault::NoCourier),
    // Now many sagas are under way, and some are being undone.
    (38, Fault::KillLeader),
    (40, Fault::KillWorker(Worker::Stock)),
    (42, Fault::CouriersBack),
    (64, Fault::KillWorker(Worker::Courier)),
    (72, Fault::KillLeader),
    (80, Fault::KillWorker(Worker::Payment)),
];

/// The faults of a run. If the store's worker is in another language, it is killed too, so that each language loses a worker.
pub(super) fn script(twins: &Twins) -> Vec<(usize, Fault)> {
    let mut script = SCRIPT.to_vec();
    script.extend(twins.program(Worker::Store).map(|_| (56, Fault::KillWorker(Worker::Store))));
    script.sort_by_key(|(percent, _)| *percent);
    script
}

/// One fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The leader is killed with SIGKILL, and started again once another node leads.
    KillLeader,
    /// A worker is killed with SIGKILL between the effect of a call and its ack.
    KillWorker(Worker),
    /// The payment gateway stands still, and then carries out what has come in meanwhile.
    PauseGateway,
    /// From now on, no courier is free.
    NoCourier,
    /// There are couriers again.
    CouriersBack,
}

/// What has been broken so far. All times are in nanoseconds of the machine's monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) leader_kills: Vec<LeaderKill>,
    /// The workers that were killed, each with the call that it had carried out and not acked.
    pub(super) victims: Vec<(Worker, Attempt)>,
    /// From when until when the gateway stood still.
    pub(super) gateway_paused_ns: Option<(u64, u64)>,
    /// Since when no courier is free.
    no_courier_since: Option<Instant>,
}

impl Run {
    /// Causes a fault, and waits until it has had an effect.
    pub(super) async fn strike(&mut self, fault: Fault) -> anyhow::Result<()> {
        match fault {
            Fault::KillLeader => {
                match self.kill_leader().await? {
                    Ok(kill) => {
                        self.board.event(&kill);
                        self.faults.leader_kills.push(kill);
                    }
                    Err(why) => self.invalid.push(why),
                }
                Ok(())
            }
            Fault::KillWorker(worker) => self.kill_worker(worker).await,
            Fault::PauseGateway => self.pause_gateway().await,
            Fault::NoCourier => {
                let short = self.args.courier_shortage;
                self.board.event(format_args!("no courier is free for at least {short:?}"));
                self.faults.no_courier_since = Some(Instant::now());
                self.programs.open(Name::Couriers, Flaws { busy: 1_000, mute: 0 }).await
            }
            Fault::CouriersBack => {
                let short = self.args.courier_shortage;
                while self.faults.no_courier_since.is_some_and(|since| since.elapsed() < short) {
                    self.tick().await?;
                }
                self.board.event("couriers are free again");
                self.programs.open(Name::Couriers, Flaws::default()).await
            }
        }
    }

    /// Kills a worker between the effect of a call and its ack, again if needed.
    async fn kill_worker(&mut self, worker: Worker) -> anyhow::Result<()> {
        let started = Instant::now();
        while started.elapsed() < FAULT_WITHIN {
            if let Some(call) = self.programs.kill_before_ack(worker).await? {
                let Attempt { order, step, .. } = &call;
                self.board
                    .event(format_args!("worker killed with -9 between the effect of {step} for {order} and its ack"));
                self.faults.victims.push((worker, call));
                return Ok(());
            }
        }
        self.invalid.push(format!("no {worker:?} worker could be killed between an effect and its ack"));
        Ok(())
    }

    /// Makes the gateway stand still for a while.
    async fn pause_gateway(&mut self) -> anyhow::Result<()> {
        let pause = self.args.gateway_pause;
        self.board.event(format_args!("the payment gateway stands still for {pause:?}"));
        let (since_ns, since) = (monotonic_ns(), Instant::now());
        self.gateway()?.pause()?;
        while since.elapsed() < pause {
            self.tick().await?;
        }
        self.gateway()?.resume()?;
        self.faults.gateway_paused_ns = Some((since_ns, monotonic_ns()));
        self.board.event("the payment gateway goes on with what has come in meanwhile");
        Ok(())
    }

    fn gateway(&mut self) -> anyhow::Result<&mut child::Process> {
        self.programs.process(super::programs::Program::Company(Name::Gateway))
    }
}
