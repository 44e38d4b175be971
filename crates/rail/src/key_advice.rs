//! Warnings about keys that protect less than it seems, or limit more. The server allows all of these settings.

use ticketrail_client::command_line::command_in;
use ticketrail_client::{Admin, Error, KeyRule, QueueConfig, QueueInfo};

use crate::output;
use crate::settings::has_key_by;

/// The built-in `max_depth`.
const MAX_DEPTH: u64 = 1_000_000;

/// Warns of a queue that has just been created or updated.
pub(crate) async fn warn_of_queue(admin: &Admin, queue: &QueueInfo) -> Result<(), Error> {
    warn_of_flood(&format!("queue {}", queue.name), &queue.settings);
    warn_of_leftovers(admin, queue).await
}

/// Warns of the defaults of a namespace.
pub(crate) fn warn_of_defaults(namespace: &str, defaults: &QueueConfig) {
    warn_of_flood(&format!("a new queue of namespace {namespace}"), defaults);
}

/// Warns if one key can fill `queue`, which has these settings.
pub(crate) fn warn_of_flood(queue: &str, settings: &QueueConfig) {
    let own = settings.key_max_depth.unwrap_or(0);
    let bound = match settings.max_depth.unwrap_or(MAX_DEPTH) {
        0 => (own == 0 && settings.max_bytes.unwrap_or(0) > 0).then(|| "what its max_bytes holds".to_owned()),
        all => (own == 0 || own >= all).then(|| format!("its max_depth of {all}")),
    };
    if let Some(bound) = bound.filter(|_| has_key_by(settings)) {
        output::say(format!(
            "warning: one key can fill {queue}, which then refuses the messages of all keys; set key_max_depth well below {bound}"
        ));
    }
}

/// Warns if a queue has lost its `key_by`, and the empty key is still limited or paused.
pub(crate) async fn warn_of_leftovers(admin: &Admin, queue: &QueueInfo) -> Result<(), Error> {
    if !has_key_by(&queue.settings) && queue.stats.keys.is_some() {
        warn_of_empty_key(&queue.namespace, &queue.name, admin.key(&queue.name, "").await?.effective);
    }
    Ok(())
}

/// Warns if `rule`, that of the empty key in a queue without `key_by`, holds anything back.
pub(crate) fn warn_of_empty_key(namespace: &str, queue: &str, rule: KeyRule) {
    let has_limit = rule.max_leased > Some(0) || rule.max_depth > Some(0) || rule.rate > Some(0.0);
    let effect = match (rule.paused == Some(true), has_limit) {
        (true, _) => "pause stops",
        (false, true) => "rule limits",
        (false, false) => return,
    };
    let unset = command_in(namespace, "queue key unset", &[queue, ""], "");
    output::say(format!(
        "warning: without key_by, all new messages of {queue} get the empty key, so its {effect} the whole queue; `{unset}` ends that"
    ));
}
