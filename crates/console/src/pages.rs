//! The pages, a file each.

pub(crate) mod audit;
pub(crate) mod cluster;
pub(crate) mod dead_letters;
pub(crate) mod dependencies;
pub(crate) mod message;
pub(crate) mod migrate;
pub(crate) mod overview;
pub(crate) mod queue;
pub(crate) mod queues;
pub(crate) mod redrive;
pub(crate) mod saga;
pub(crate) mod sagas;
pub(crate) mod schedules;
pub(crate) mod search;
pub(crate) mod singletons;
pub(crate) mod stuck;
pub(crate) mod topics;

#[cfg(test)]
pub(crate) mod tests {
    //! Made-up answers of the API.

    use std::sync::Arc;

    use ticketrail_client::saga::{SagaInfo, SagaKey, StepState, StepStatus};
    use ticketrail_client::transport::Endpoint;
    use ticketrail_client::{ClusterInfo, ClusterMember};

    use crate::look::{Look, Place};
    use crate::{Console, Hosting, Shared};

    /// A look at a page. Its client never finds a node.
    pub(crate) fn look() -> Look {
        let node = Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
        let console = Console::new(&Shared::new(node, Hosting::default()), None, None).expect("a client");
        Look::new(&Arc::new(console), &Place::default(), false)
    }

    /// A cluster with a leader. `alive` says which nodes answer.
    pub(crate) fn cluster(alive: &[bool]) -> ClusterInfo {
        let member = |(index, alive): (usize, &bool)| {
            let mut member = ClusterMember::default();
            (member.node_id, member.name) = (index as u64 + 1, format!("rail-{index}"));
            (member.voter, member.alive) = (true, *alive);
            member
        };
        let mut cluster = ClusterInfo::default();
        (cluster.leader_id, cluster.term, cluster.answered_by) = (Some(1), 1, 1);
        cluster.members = alive.iter().enumerate().map(member).collect();
        cluster
    }

    pub(crate) fn step(name: &str, state: StepState) -> StepStatus {
        let mut step = StepStatus::default();
        (step.name, step.state) = (name.to_owned(), state);
        step
    }

    pub(crate) fn saga() -> SagaInfo {
        let mut saga = SagaInfo::default();
        saga.key = SagaKey { namespace: "default".to_owned(), definition: "order".to_owned(), id: "o-7001".to_owned() };
        saga.version = 1;
        saga
    }
}
