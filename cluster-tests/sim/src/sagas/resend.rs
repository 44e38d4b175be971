//! The orders of a lost cluster, in the one that has taken over. Each start is resent, and each order is then cancelled, as by a job
//! that finds it overdue. No order that has shipped may be undone, and none that was undone may ship, although the operator retries all.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ticketrail_core::RESENT_HEADER;
use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::{Code, Status};

use super::{Sagas, Shared};
use crate::rng::Rng;
use crate::world::World;

const HOST: &str = "resend";
/// The queue of the pivots.
const COURIER: &str = "courier";
const UNDOABLE: [&str; 3] = ["reserve", "pay", "ask"];
/// Time enough for the workers to do, or to undo, all steps before the pivots.
const WORK: Duration = Duration::from_secs(2);
const LOOK: Duration = Duration::from_millis(100);

impl Sagas {
    /// The orders that a courier has taken.
    pub fn shipped(&self) -> Vec<v1::SagaKey> {
        self.keys.iter().filter(|key| self.shared.is_in_force(key, "ship")).cloned().collect()
    }

    /// The orders of which an effect was taken back.
    pub fn undone(&self) -> Vec<v1::SagaKey> {
        self.keys.iter().filter(|key| self.shared.is_undone(key)).cloned().collect()
    }

    /// Starts the same workers in another world, and resends all orders there.
    pub fn resend(&self, world: &mut World<'_>) -> Self {
        let sagas = Self { keys: self.keys.clone(), ..Self::start_with(world, Some(self.shared.ledger.clone())) };
        sagas.calm();
        let shared = Shared { nodes: crate::nodes::Nodes::of(world, HOST), ..sagas.shared.clone() };
        let (keys, shipped, rng) = (self.keys.clone(), self.shipped(), Rng::new(world.options.seed).fork(HOST));
        world.add_client(HOST, move || {
            let (shared, keys, shipped, mut rng) = (shared.clone(), keys.clone(), shipped.clone(), rng.clone());
            async move {
                super::define(&shared, false, &mut rng).await;
                run(&shared, &keys, &shipped, &mut rng).await?;
                shared.ended.store(keys.len(), Ordering::Relaxed);
                Ok(())
            }
        });
        sagas
    }

    /// What the clients were told and must not be told, or have found wrong.
    pub fn breaches(&self) -> Vec<String> {
        self.shared.wrong.lock().clone()
    }
}

impl Shared {
    fn is_in_force(&self, saga: &v1::SagaKey, step: &str) -> bool {
        self.ledger.page(&(saga.id.clone(), step.to_owned())).in_force
    }

    fn is_undone(&self, saga: &v1::SagaKey) -> bool {
        let pages = UNDOABLE.map(|step| self.ledger.page(&(saga.id.clone(), step.to_owned())));
        pages.iter().any(|page| page.times > 0 && !page.in_force)
    }
}

async fn run(shared: &Shared, keys: &[v1::SagaKey], shipped: &[v1::SagaKey], rng: &mut Rng) -> Result<(), Status> {
    // The cancels must find the orders paid, and their pivots not begun.
    let pause = &v1::PauseQueueRequest { queue: COURIER.to_owned(), ..Default::default() };
    shared
        .nodes
        .insist(rng, |channel| async move { AdminServiceClient::new(channel).pause_queue(pause.clone()).await })
        .await?;
    for key in keys {
        let (saga, headers) = (Some(key.clone()), [(RESENT_HEADER.to_owned(), "true".to_owned())].into());
        let start = &v1::StartSagaRequest { saga, input: key.id.clone().into(), headers, ..Default::default() };
        shared
            .nodes
            .insist(rng, |channel| async move { SagaServiceClient::new(channel).start_saga(start.clone()).await })
            .await?;
    }
    pass_async(WORK).await;
    for key in keys {
        let cancel = &v1::CancelSagaRequest { saga: Some(key.clone()), ..Default::default() };
        let call = |channel| async move { SagaServiceClient::new(channel).cancel_saga(cancel.clone()).await };
        unless_too_late(shared.nodes.insist(rng, call).await)?;
    }
    pass_async(WORK).await;
    let resume = &v1::ResumeQueueRequest { queue: COURIER.to_owned(), ..Default::default() };
    shared
        .nodes
        .insist(rng, |channel| async move { AdminServiceClient::new(channel).resume_queue(resume.clone()).await })
        .await?;
    for key in shipped {
        let phase = finish(shared, key, rng).await?;
        let is_paid = shared.is_in_force(key, "pay");
        if phase != v1::SagaPhase::Completed || !is_paid {
            shared.wrong(format!(
                "expected {} to complete, since it has shipped, but it is {phase:?}; paid: {is_paid}",
                key.id
            ));
        }
    }
    for key in keys.iter().filter(|key| !shipped.contains(key)) {
        let phase = finish(shared, key, rng).await?;
        if shared.is_undone(key) && (phase == v1::SagaPhase::Completed || shared.is_in_force(key, "ship")) {
            shared.wrong(format!("expected {} not to ship, since it was undone, but it has, and is {phase:?}", key.id));
        }
    }
    Ok(())
}

/// Retries the stuck steps of a saga. Returns the phase after `Running`.
async fn finish(shared: &Shared, key: &v1::SagaKey, rng: &mut Rng) -> Result<v1::SagaPhase, Status> {
    let get = &v1::GetSagaRequest { saga: Some(key.clone()), ..Default::default() };
    loop {
        let got = shared
            .nodes
            .insist(rng, |channel| async move { SagaServiceClient::new(channel).get_saga(get.clone()).await });
        let saga = got.await?.saga.unwrap_or_default();
        if saga.phase() != v1::SagaPhase::Running {
            return Ok(saga.phase());
        }
        if let Some(stuck) = saga.steps.into_iter().find(|step| step.state() == v1::SagaStepState::Stuck) {
            let retry = &v1::RetryStepRequest { saga: Some(key.clone()), step: stuck.name, ..Default::default() };
            let call = |channel| async move { SagaServiceClient::new(channel).retry_step(retry.clone()).await };
            unless_too_late(shared.nodes.insist(rng, call).await)?;
        }
        pass_async(LOOK).await;
    }
}

fn unless_too_late<T>(answered: Result<T, Status>) -> Result<(), Status> {
    answered.map(drop).or_else(|status| if status.code() == Code::FailedPrecondition { Ok(()) } else { Err(status) })
}
