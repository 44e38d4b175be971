//! The settings of a trigger: the `metadata` of a ScaledObject, which KEDA sends whole with each call.

use std::collections::BTreeMap;

use ticketrail_core::command::QueueRef;
use ticketrail_core::query::Stats;
use tonic::codegen::http::HeaderValue;

use crate::convert::field;
use crate::status::FieldError;

/// The key of the token. KEDA replaces the value of a key with this ending by that of the variable that it names.
const TOKEN: &str = "tokenFromEnv";
/// The keys that are for us.
const KEYS: [&str; 6] = ["queue", "namespace", "messagesPerWorker", "countLeased", "countDelayed", TOKEN];
/// The keys that KEDA itself uses, and sends all the same.
const OF_KEDA: [&str; 7] =
    ["scalerAddress", "enableTLS", "unsafeSsl", "caCert", "tlsClientCert", "tlsClientKey", "tlsCertFile"];
/// Messages for each worker where the trigger does not say.
const PER_WORKER: u32 = 10;
/// The most messages for each worker. More than that is a mistake.
const PER_WORKER_MOST: u32 = 1_000_000;

/// The token of a trigger, as a header has it. `None`: there is none.
pub(super) fn token(metadata: &BTreeMap<String, String>) -> Result<Option<HeaderValue>, FieldError> {
    // A Secret often ends with a new line.
    let Some(token) = metadata.get(TOKEN).map(|token| token.trim()).filter(|token| !token.is_empty()) else {
        return Ok(None);
    };
    // The error must not repeat the token.
    let wrong = |_| FieldError::new(name(TOKEN), "expected a token of one line in ASCII, but it has other characters");
    HeaderValue::try_from(token).map(Some).map_err(wrong)
}

/// What to count, and how much of it one worker should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Trigger {
    pub(super) queue: QueueRef,
    /// From 1 to [`PER_WORKER_MOST`].
    pub(super) messages_per_worker: u32,
    /// Whether messages count that workers have now.
    leased: bool,
    /// Whether messages count that are due later.
    delayed: bool,
}

impl Trigger {
    /// Reads the metadata of a trigger. All values are texts.
    pub(super) fn parse(mut metadata: BTreeMap<String, String>) -> Result<Self, FieldError> {
        if let Some(unknown) = metadata.keys().find(|key| ![&KEYS[..], &OF_KEDA].concat().contains(&key.as_str())) {
            let known = KEYS.join(", ");
            // The value may be a secret in the wrong place.
            return Err(FieldError::new("metadata", format!("expected only {known}, but got {unknown:?}")));
        }
        let per_worker = metadata.remove("messagesPerWorker");
        let messages_per_worker = per_worker.map_or(Ok(PER_WORKER), |text| {
            let number = text.trim().parse().ok().filter(|number| (1..=PER_WORKER_MOST).contains(number));
            number.ok_or_else(|| {
                let reason = format!("expected a number from 1 to {PER_WORKER_MOST}, but got {text:?}");
                FieldError::new(name("messagesPerWorker"), reason)
            })
        })?;
        let (leased, delayed) =
            (flag(&mut metadata, "countLeased", true)?, flag(&mut metadata, "countDelayed", false)?);
        let namespace = metadata.remove("namespace").unwrap_or_default();
        let Some(queue) = metadata.remove("queue") else {
            return Err(FieldError::new(name("queue"), "expected the name of a queue, but there is none"));
        };
        Ok(Self { queue: field::queue(namespace, queue)?, messages_per_worker, leased, delayed })
    }

    /// The messages to work on. Those that wait for another message of their group, or that their key holds back, do not count: a
    /// further worker would not get them.
    pub(super) fn count(&self, stats: &Stats) -> u32 {
        let leased = if self.leased { stats.leased } else { 0 };
        let delayed = if self.delayed { stats.delayed } else { 0 };
        u32::try_from(stats.offered().saturating_add(leased).saturating_add(delayed)).unwrap_or(u32::MAX)
    }
}

/// How errors call a key.
fn name(key: &str) -> String {
    format!("metadata.{key}")
}

fn flag(metadata: &mut BTreeMap<String, String>, key: &str, default: bool) -> Result<bool, FieldError> {
    match metadata.remove(key).as_deref().map(str::trim) {
        None => Ok(default),
        Some("true") => Ok(true),
        Some("false") => Ok(false),
        Some(other) => Err(FieldError::new(name(key), format!("expected \"true\" or \"false\", but got {other:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> Result<Trigger, FieldError> {
        Trigger::parse(pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn a_trigger_needs_only_a_queue() {
        let trigger = parse(&[("scalerAddress", "ticketrail:50000"), ("queue", "orders")]).expect("a trigger");
        let queue = QueueRef { namespace: "default".into(), name: "orders".into() };
        assert_eq!(trigger, Trigger { queue, messages_per_worker: 10, leased: true, delayed: false });
    }

    #[test]
    fn a_token_is_one_line() {
        let token = |text: &str| token(&BTreeMap::from([(TOKEN.to_owned(), text.to_owned())]));
        assert_eq!(token("s3cret\n").expect("a token"), Some(HeaderValue::from_static("s3cret")));
        assert_eq!(token(" \n").expect("none"), None);
        assert!(!token("s3cret\nmore").expect_err("two lines").reason.contains("s3cret"));
    }

    #[test]
    fn what_counts_can_be_chosen() {
        let stats = Stats { ready: 3, leased: 5, delayed: 7, blocked: 1_000, ..Stats::default() };
        for (leased, delayed, expected) in [("true", "false", 8), ("false", "false", 3), ("true", "true", 15)] {
            let trigger = parse(&[("queue", "orders"), ("countLeased", leased), ("countDelayed", delayed)]);
            assert_eq!(trigger.expect("a trigger").count(&stats), expected);
        }
        let many = Stats { ready: u64::MAX, leased: 1, ..Stats::default() };
        assert_eq!(parse(&[("queue", "orders")]).expect("a trigger").count(&many), u32::MAX);
    }

    #[test]
    fn errors_name_the_key_and_repeat_no_secret() {
        for (pairs, field, part) in [
            (vec![], "metadata.queue", "name of a queue"),
            (vec![("queue", "orders"), ("token", "s3cret")], "metadata", "\"token\""),
            (vec![("queue", "orders"), ("messagesPerWorker", "0")], "metadata.messagesPerWorker", "from 1 to"),
            (vec![("queue", "orders"), ("messagesPerWorker", "2.5")], "metadata.messagesPerWorker", "\"2.5\""),
            (vec![("queue", "orders"), ("countLeased", "yes")], "metadata.countLeased", "\"yes\""),
            (vec![("queue", "two words")], "queue", "expected"),
        ] {
            let error = parse(&pairs).expect_err(field);
            assert_eq!(error.field, field, "{error:?}");
            assert!(error.reason.contains(part) && !error.reason.contains("s3cret"), "{error:?}");
        }
    }

    #[test]
    fn the_docs_explain_every_key() {
        let page = include_str!("../../../../docs/how-to/autoscale-workers.md");
        for key in KEYS {
            assert!(page.contains(&format!("\n| `{key}` |")), "{key}");
        }
    }
}
