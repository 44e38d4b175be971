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
    use std::time::SystemTime;

    use bytes::Bytes;
    use ticketrail_client::saga::{Phase, SagaInfo, SagaKey, StepState, StepStatus};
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
        let member = |(place, alive): (usize, &bool)| ClusterMember {
            node_id: place as u64 + 1,
            name: format!("rail-{place}"),
            peer_address: String::new(),
            client_address: String::new(),
            voter: true,
            alive: *alive,
            matched_index: None,
            applied_index: None,
            disk_low: false,
        };
        ClusterInfo {
            cluster_id: String::new(),
            leader_id: Some(1),
            term: 1,
            raft_group_leaders: Default::default(),
            answered_by: 1,
            members: alive.iter().enumerate().map(member).collect(),
            changing: false,
            recovery: None,
        }
    }

    pub(crate) fn step(name: &str, state: StepState) -> StepStatus {
        StepStatus {
            name: name.to_owned(),
            state,
            since: None,
            queue: String::new(),
            message_id: String::new(),
            window_remaining: None,
            output: Bytes::new(),
            wait_until: None,
            failures: 0,
            last_failure: None,
            next_attempt_at: None,
            lease: None,
            output_bytes: 0,
        }
    }

    pub(crate) fn saga() -> SagaInfo {
        SagaInfo {
            key: SagaKey { namespace: "default".to_owned(), definition: "order".to_owned(), id: "o-7001".to_owned() },
            version: 1,
            phase: Phase::Running,
            status: String::new(),
            started_at: SystemTime::UNIX_EPOCH,
            phase_since: SystemTime::UNIX_EPOCH,
            deadline: None,
            search_keys: Vec::new(),
            shadow: false,
            steps: Vec::new(),
            events: Vec::new(),
            events_dropped: 0,
            input: Bytes::new(),
            content_type: String::new(),
            input_bytes: 0,
            owner: String::new(),
            given_up: 0,
        }
    }
}
