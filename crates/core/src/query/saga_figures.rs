//! Figures about the sagas of a definition: how many have each status, and which spans of their lives are timed.

use std::collections::BTreeMap;

use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::refs::SagaKey;
use crate::saga::definitions;
use crate::saga::instance::Instance;
use crate::state::Txn;
use crate::time::Timestamp;
use crate::{keys, limits};

/// The unfinished sagas of a definition by status, shadows included.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SagaStatuses {
    /// When they were counted. A count in several parts has the time of its first one.
    pub counted_at: Timestamp,
    /// How many have each status. The empty text stands for no status.
    pub sagas: BTreeMap<String, u64>,
}

impl SagaStatuses {
    /// No sagas, at this time.
    pub fn none(counted_at: Timestamp) -> Self {
        Self { counted_at, sagas: BTreeMap::new() }
    }

    /// Counts `more` sagas with this status.
    pub fn add(&mut self, status: String, more: u64) {
        let sagas = self.sagas.entry(status).or_default();
        *sagas = sagas.saturating_add(more);
    }
}

impl SagaKey {
    /// A hash of the key (FNV-1a), by which a hint names the saga without a copy of its texts. Two sagas may share one.
    pub fn fingerprint(&self) -> u64 {
        let bytes = self.namespace.bytes().chain(self.definition.bytes()).chain(self.id.bytes());
        bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
    }
}

/// Counts the unfinished sagas of these definitions, by name. It leaves out a definition that does not exist, or whose sagas would
/// bring the total above [`limits::SCAN_KEYS`].
pub(crate) fn statuses(
    txn: &Txn<'_>,
    namespace: &str,
    names: &[String],
) -> Result<BTreeMap<String, SagaStatuses>, Fault> {
    let (mut counted, mut budget) = (BTreeMap::new(), limits::SCAN_KEYS);
    for name in names.iter().take(limits::PAGE) {
        let Some(definition) = definitions::find(txn, namespace, name)? else { continue };
        let unfinished = usize::try_from(definition.unfinished).unwrap_or(usize::MAX);
        let Some(left) = budget.checked_sub(unfinished) else { continue };
        budget = left;
        // The finished sagas of a definition stand behind the others.
        let [from, to] = [SagaPhase::Running, SagaPhase::Completed]
            .map(|phase| keys::saga_phase(definition.number, phase.into(), 0, 0));
        let mut statuses = SagaStatuses::none(txn.header.now());
        for (key, _) in txn.overlay.scan(&from, &to, unfinished)? {
            if let Some(saga) = Instance::load(txn, keys::last_number(&key)?)? {
                statuses.add(saga.status()?, 1);
            }
        }
        counted.insert(name.clone(), statuses);
    }
    Ok(counted)
}
