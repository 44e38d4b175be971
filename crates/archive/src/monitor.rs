//! The figures and the problems of an archiver or a standby.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// How an archiver or a standby is doing. Times are cluster times, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// All that was acknowledged before this time is archived, or replayed. `None`: nothing is yet.
    pub until_ms: Option<u64>,
    /// The time of the newest base.
    pub base_ms: Option<u64>,
    /// Bytes that this process has uploaded.
    pub uploaded_bytes: u64,
    /// Gaps that this process has written, apart from those with which an archive begins.
    pub gaps: u64,
    /// How often this process has found damage that needed a new base.
    pub damages: u64,
    /// The kind of problem that each task has, if it has one.
    problems: BTreeMap<String, &'static str>,
}

impl Health {
    /// The kinds of its present problems, such as `store`.
    pub fn problems(&self) -> impl Iterator<Item = &'static str> {
        self.problems.values().copied()
    }
}

/// Collects the [`Health`], and logs what changes. Clones share both.
#[derive(Clone)]
pub struct Monitor {
    health: Arc<Mutex<Health>>,
    log: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Monitor {
    /// `log` gets each line of the log.
    pub fn new(log: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { health: Arc::default(), log: Arc::new(log) }
    }

    /// How things stand now.
    pub fn health(&self) -> Health {
        self.health.lock().clone()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Health)) {
        change(&mut self.health.lock());
    }

    pub(crate) fn log(&self, text: &str) {
        (self.log)(text);
    }

    /// Notes that `task` has a problem. It is logged once, however often the task tries again.
    pub(crate) fn problem(&self, task: &str, kind: &'static str, text: &dyn std::fmt::Display) {
        let earlier = self.health.lock().problems.insert(task.to_owned(), kind);
        if earlier != Some(kind) {
            self.log(&format!("warning: {task}: {text}"));
        }
    }

    /// Notes that `task` has none.
    pub(crate) fn fine(&self, task: &str) {
        let earlier = self.health.lock().problems.remove(task);
        if earlier.is_some() {
            self.log(&format!("{task}: works again"));
        }
    }

    /// Forgets what concerns the cluster so far.
    pub(crate) fn reset(&self) {
        self.update(|health| {
            let Health { uploaded_bytes, gaps, damages, .. } = *health;
            *health = Health { uploaded_bytes, gaps, damages, ..Health::default() };
        });
    }
}
