//! How the audit log is printed.

use serde::Serialize;
use ticketrail_archive::Position;
use ticketrail_client::AuditRecord;

use crate::connect::Scope;
use crate::output::{Row, cut, timestamp};

/// How many characters of a text a table shows.
const WIDTH: usize = 60;

/// A change by an operator.
#[derive(Debug, Serialize)]
pub(crate) struct AuditLine {
    at: String,
    /// Empty: the server has no access file.
    identity: String,
    /// An IP address, or `console`.
    address: String,
    action: String,
    /// Empty: the change is one of the cluster.
    namespace: String,
    target: String,
    /// The saga's id; empty: the change is not one of a saga.
    saga_id: String,
    reason: String,
    details: String,
    /// How many messages were deleted.
    messages: Option<u64>,
    /// The position in the log of the cluster.
    index: u64,
    ordinal: u32,
    /// Both with the Raft group, as `rail archive restore --until-position` takes them.
    position: String,
    #[serde(skip)]
    scope: Scope,
}

impl AuditLine {
    pub(crate) fn new(record: AuditRecord, scope: Scope) -> Self {
        let AuditRecord {
            at,
            identity,
            address,
            action,
            namespace,
            target,
            saga_id,
            reason,
            details,
            messages,
            index,
            ordinal,
        } = record;
        // The Raft group that serves a namespace records its changes: group 2 for `shop@2`.
        let group = namespace.split_once('@').and_then(|(_, group)| group.parse().ok()).unwrap_or(1);
        Self {
            at: timestamp(at),
            identity,
            address,
            action,
            namespace,
            target,
            saga_id,
            reason,
            details,
            messages,
            index,
            ordinal,
            position: Position::new(group, index, ordinal).to_string(),
            scope,
        }
    }
}

impl Row for AuditLine {
    const COLUMNS: &'static [&'static str] = &["AT", "WHO", "ACTION", "TARGET", "REASON", "DETAILS"];

    fn cells(&self) -> Vec<String> {
        let Self { identity, address, namespace, target, saga_id, messages, .. } = self;
        let who = if identity.is_empty() { address } else { identity };
        let name = match (target.as_str(), saga_id.as_str()) {
            (target, "") => target.to_owned(),
            (definition, id) => format!("{definition} {id}"),
        };
        let name = if namespace.is_empty() { name } else { self.scope.name(namespace, &name) };
        let messages = messages.map(|messages| format!("messages={messages}"));
        let details: Vec<_> = messages.into_iter().chain([self.details.clone()]).collect();
        vec![
            self.at.clone(),
            who.clone(),
            self.action.clone(),
            name,
            cut(&self.reason, WIDTH),
            cut(details.join(" ").trim_end(), WIDTH),
        ]
    }
}

/// A change, with its log position in the table.
#[derive(Debug, Serialize)]
pub(crate) struct WithPosition(pub(crate) AuditLine);

impl Row for WithPosition {
    const COLUMNS: &'static [&'static str] = &["POSITION", "AT", "WHO", "ACTION", "TARGET", "REASON", "DETAILS"];

    fn cells(&self) -> Vec<String> {
        std::iter::once(self.0.position.clone()).chain(self.0.cells()).collect()
    }
}
