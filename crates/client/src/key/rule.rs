//! The rule of one key, and the calls that change it.

use std::time::Duration;

use ticketrail_proto::methods::admin_service;
use ticketrail_proto::v1;

use crate::call::Attempt;
use crate::{Admin, Error, wire};

/// What one key has instead of its queue's `key_…` settings. An absent field is not overridden. Each field has a method that
/// sets it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[non_exhaustive]
pub struct KeyRule {
    /// How many messages the key gets in one turn, 1 to 1,000. Without a rule: 1.
    pub weight: Option<u32>,
    /// The maximum number of leases at one time, up to 1,000,000; 0: no limit.
    pub max_leased: Option<u64>,
    /// How many messages per second may be leased: up to 1,000,000, with three decimals; 0: no limit.
    pub rate: Option<f64>,
    /// How many messages may be leased in one burst, up to 1,000,000; 0: one second's worth of the rate.
    pub burst: Option<u64>,
    /// The maximum number of messages, in all states together; 0: no limit.
    pub max_depth: Option<u64>,
    /// Whether none of its messages is delivered.
    pub paused: Option<bool>,
}

impl KeyRule {
    /// Sets [`weight`](field@Self::weight).
    #[must_use]
    pub fn weight(self, weight: u32) -> Self {
        Self { weight: Some(weight), ..self }
    }

    /// Sets [`max_leased`](field@Self::max_leased).
    #[must_use]
    pub fn max_leased(self, max_leased: u64) -> Self {
        Self { max_leased: Some(max_leased), ..self }
    }

    /// Sets [`rate`](field@Self::rate).
    #[must_use]
    pub fn rate(self, rate: f64) -> Self {
        Self { rate: Some(rate), ..self }
    }

    /// Sets [`burst`](field@Self::burst).
    #[must_use]
    pub fn burst(self, burst: u64) -> Self {
        Self { burst: Some(burst), ..self }
    }

    /// Sets [`max_depth`](field@Self::max_depth).
    #[must_use]
    pub fn max_depth(self, max_depth: u64) -> Self {
        Self { max_depth: Some(max_depth), ..self }
    }

    /// Sets [`paused`](field@Self::paused).
    #[must_use]
    pub fn paused(self, paused: bool) -> Self {
        Self { paused: Some(paused), ..self }
    }

    pub(crate) fn into_wire(self) -> v1::KeyRule {
        let Self { weight, max_leased, rate, burst, max_depth, paused } = self;
        v1::KeyRule { weight, max_leased, rate, burst, max_depth, paused }
    }

    pub(super) fn from_wire(rule: v1::KeyRule) -> Self {
        let v1::KeyRule { weight, max_leased, rate, burst, max_depth, paused } = rule;
        Self { weight, max_leased, rate, burst, max_depth, paused }
    }
}

impl Admin {
    /// Changes those fields of a key's rule that `rule` has. The empty key is that of the messages without a value.
    ///
    /// ```no_run
    /// # use ticketrail_client::{KeyRule, QueueConfig};
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let admin = client.admin();
    /// admin.create_queue("labels", QueueConfig::default().key_by("header:seller").key_max_leased(5)).await?;
    /// admin.put_key_rule("labels", "acme", KeyRule::default().weight(4).max_leased(20)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::Invalid`](crate::Reason::Invalid) if the queue has no keys, or `rule` has no field; otherwise as for
    /// [`Admin::update_queue`].
    pub async fn put_key_rule(&self, queue: &str, key: &str, rule: KeyRule) -> Result<(), Error> {
        self.change_key_rules(request(queue, key, rule)).await
    }

    /// As [`Admin::put_key_rule`], but the weight and the limits that `rule` lacks are no longer overridden. A pause stays as it
    /// is, unless `rule` has `paused`. A rule that is left empty is deleted.
    ///
    /// # Errors
    /// As for [`Admin::put_key_rule`], except that `rule` may be empty.
    pub async fn replace_key_rule(&self, queue: &str, key: &str, rule: KeyRule) -> Result<(), Error> {
        self.replace_key_rules(queue, [(key, rule)]).await
    }

    /// As [`Admin::replace_key_rule`], for up to 500 keys in one change with one audit record. If one is refused, nothing happens.
    ///
    /// # Errors
    /// As for [`Admin::replace_key_rule`].
    pub async fn replace_key_rules<K: Into<String>>(
        &self,
        queue: &str,
        rules: impl IntoIterator<Item = (K, KeyRule)>,
    ) -> Result<(), Error> {
        let Some(request) = replacing(queue, rules) else { return Ok(()) };
        self.change_key_rules(request).await
    }

    /// Stops the delivery of a key's messages. Producers can still enqueue.
    ///
    /// # Errors
    /// As for [`Admin::put_key_rule`].
    pub async fn pause_key(&self, queue: &str, key: &str) -> Result<(), Error> {
        self.put_key_rule(queue, key, KeyRule::default().paused(true)).await
    }

    /// As [`Admin::pause_key`], but the pause ends after `time`, at most 366 days. It replaces an earlier pause. It is no part of the
    /// key's rule: [`KeyInfo::hold`](crate::KeyInfo::hold) shows it.
    ///
    /// # Errors
    /// As for [`Admin::put_key_rule`].
    pub async fn pause_key_for(&self, queue: &str, key: &str, time: Duration) -> Result<(), Error> {
        let pause = request(queue, key, KeyRule::default().paused(true));
        self.change_key_rules(v1::PutKeyRuleRequest { pause_for: Some(wire::to_duration(time)), ..pause }).await
    }

    /// Resumes the delivery of a key's messages: ends its pause, and a worker's hold.
    ///
    /// # Errors
    /// As for [`Admin::put_key_rule`].
    pub async fn resume_key(&self, queue: &str, key: &str) -> Result<(), Error> {
        self.put_key_rule(queue, key, KeyRule::default().paused(false)).await
    }

    /// Deletes the rule of a key, which also ends its pause and a worker's hold. Returns whether it had a rule.
    ///
    /// # Errors
    /// As for [`Admin::update_queue`].
    pub async fn delete_key_rule(&self, queue: &str, key: &str) -> Result<bool, Error> {
        let make = |attempt: Attempt| v1::DeleteKeyRuleRequest {
            request_id: Some(attempt.id),
            namespace: self.client().namespace().to_owned(),
            queue: queue.to_owned(),
            key: key.to_owned(),
        };
        let read = |answer: v1::DeleteKeyRuleResponse| Ok(Ok(answer.deleted));
        self.client().changing().change(Duration::ZERO, make, admin_service::DELETE_KEY_RULE, read).await
    }

    async fn change_key_rules(&self, request: v1::PutKeyRuleRequest) -> Result<(), Error> {
        let make = |attempt: Attempt| v1::PutKeyRuleRequest {
            request_id: Some(attempt.id),
            namespace: self.client().namespace().to_owned(),
            ..request.clone()
        };
        let read = |_: v1::PutKeyRuleResponse| Ok(Ok(()));
        self.client().changing().change(Duration::ZERO, make, admin_service::PUT_KEY_RULE, read).await
    }
}

fn request(queue: &str, key: impl Into<String>, rule: KeyRule) -> v1::PutKeyRuleRequest {
    v1::PutKeyRuleRequest {
        queue: queue.to_owned(),
        key: key.into(),
        rule: Some(rule.into_wire()),
        ..Default::default()
    }
}

/// The request that replaces these rules. `None`: there are none.
pub(crate) fn replacing<K: Into<String>>(
    queue: &str,
    rules: impl IntoIterator<Item = (K, KeyRule)>,
) -> Option<v1::PutKeyRuleRequest> {
    let mut rules = rules.into_iter();
    let (key, rule) = rules.next()?;
    let more = rules.map(|(key, rule)| v1::KeyRuleChange { key: key.into(), rule: Some(rule.into_wire()) }).collect();
    Some(v1::PutKeyRuleRequest { replace: true, more, ..request(queue, key, rule) })
}
