//! The same traffic in queues that get and lose keys, limits and rules.

use std::collections::BTreeMap;

use ticketrail_audit::chain::Chain;
use ticketrail_audit::lines::Lines;
use ticketrail_core::command::{
    CreateQueue, DeleteKeyRule, KeyRule, PutKeyRule, QueueRef, QueueSettings, SetNamespace, UpdateQueue,
};
use ticketrail_core::query::KeyStats;
use ticketrail_core::{Answer, Command, Query, answer};
use ticketrail_history::case::Case;
use ticketrail_history::format::{self, BY_GROUP, BY_HEADER, KEY_HEADER, KeyLimit, Meta, QueueName};
use ticketrail_history::judge::{JudgeError, judge_case};
use ticketrail_history::model::Model;
use ticketrail_history::story::Story;

use super::{Traffic, queue};

/// Values of the header. One is also the name of a group.
const KEYS: [&str; 6] = ["a", "a", "a", "b", "g0", ""];
const SEEDS: u64 = 16;

impl Traffic {
    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.random.below(all.len() as u64) as usize]
    }

    /// One of these in half of the cases.
    fn maybe<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        self.random.chance(500).then(|| self.one_of(all))
    }

    /// The command with keys, or now and then a change of a rule in its place.
    pub(super) fn with_keys(&mut self, mut command: Command) -> Command {
        let (queue, key) = (Some(self.name()), self.one_of(&KEYS).to_owned());
        // The check of limits follows only the queues that a request has created, and an enqueue would be faster.
        if let Some(missing) = (0..3).map(super::queue).find(|name| !self.exists(name)) {
            let (key_by, limit) = (Some(BY_HEADER.into()), self.maybe(&[1, 2]));
            let settings =
                QueueSettings { key_by, key_max_leased: limit, key_rate_milli: Some(500), ..QueueSettings::default() };
            if self.random.chance(900) {
                let settings = QueueSettings { max_wait_ms: Some(0), lease_ms: Some(1_000), ..settings };
                return Command::CreateQueue(CreateQueue { queue: Some(missing), settings: Some(settings) });
            }
        }
        match self.random.below(100) {
            0..2 => {
                return Command::PutKeyRule(PutKeyRule {
                    queue,
                    key,
                    rule: self.rule(),
                    replace: self.random.chance(300),
                    ..PutKeyRule::default()
                });
            }
            2..6 => return Command::DeleteKeyRule(DeleteKeyRule { queue, key }),
            _ => {}
        }
        if let Command::Commit(commit) = &mut command {
            for content in commit.enqueue.iter_mut().filter_map(|part| part.message.as_mut()) {
                content.headers.extend(
                    Some(self.one_of(&KEYS)).filter(|key| !key.is_empty()).map(|key| (KEY_HEADER.into(), key.into())),
                );
            }
        }
        if let Command::CreateQueue(CreateQueue { settings: Some(settings), .. })
        | Command::UpdateQueue(UpdateQueue { settings: Some(settings), .. })
        | Command::SetNamespace(SetNamespace { defaults: Some(settings), .. }) = &mut command
        {
            self.add_keys(settings);
        }
        command
    }

    fn exists(&self, name: &QueueRef) -> bool {
        matches!(answer(&self.view, &Query::Queue(name.clone())), Ok(Answer::Queue(Some(_))))
    }

    fn add_keys(&mut self, settings: &mut QueueSettings) {
        settings.key_by =
            self.one_of(&[Some(BY_HEADER), Some(BY_HEADER), Some(BY_GROUP), Some(""), None]).map(Into::into);
        settings.key_max_leased = self.maybe(&[0, 1, 3]);
        settings.key_rate_milli = self.maybe(&[0, 300, 2_000, 500_000]);
        settings.key_burst = self.maybe(&[0, 1, 3]);
        settings.key_max_depth = self.maybe(&[0, 4, 30]);
        if self.random.chance(800) {
            settings.max_wait_ms = Some(0);
        }
    }

    fn rule(&mut self) -> KeyRule {
        KeyRule {
            weight: self.maybe(&[0, 1, 2, 3, 5]),
            max_leased: self.maybe(&[0, 1, 2]),
            rate_milli: self.maybe(&[0, 700, 5_000]),
            burst: self.maybe(&[0, 1, 4]),
            max_depth: self.maybe(&[0, 3, 50]),
            paused: self.maybe(&[false, true]),
        }
    }

    /// Compares the sums over the keys of each queue with the model's.
    pub(super) fn compare_keys(&self, model: &Model) -> Result<(), String> {
        for name in (0..3).map(queue) {
            let expected = model.stats(&QueueName::new(&name.namespace, &name.name)).and_then(|stats| stats.keys);
            let Ok(Answer::Queue(found)) = answer(&self.view, &Query::Queue(name.clone())) else {
                return Err("expected a queue".into());
            };
            let got = found.and_then(|found| found.stats.keys).map(|stats| {
                let KeyStats { keys, held_keys, held_messages, rules, paused_keys } = stats;
                format::KeyStats { keys, held_keys, held_messages, rules, paused_keys }
            });
            if got != expected && model.is_sure() {
                return Err(format!("expected the keys of {} to be {expected:?}, but they are {got:?}", name.name));
            }
        }
        Ok(())
    }
}

#[test]
fn random_traffic_with_keys_is_what_the_model_says_and_exceeds_no_limit() -> Result<(), JudgeError> {
    check_keyed_traffic(false)
}

#[test]
fn random_traffic_with_keys_agrees_in_the_newest_format_too() -> Result<(), JudgeError> {
    check_keyed_traffic(true)
}

fn check_keyed_traffic(newest: bool) -> Result<(), JudgeError> {
    let (mut requests, mut failed) = (0, Vec::new());
    let mut met: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..SEEDS {
        let mut traffic = Traffic { keyed: true, newest, ..Traffic::new(seed) };
        let (mut lines, mut model, mut chain) = (Lines::default(), Model::new(), Chain::new());
        for _ in 0..1_000 {
            match traffic.step(&mut lines, &mut model, &mut chain) {
                Ok(Some(applied)) => requests += applied,
                Ok(None) => break,
                Err(problem) => {
                    failed.push(format!("seed {seed}, index {}: {problem}", traffic.index));
                    break;
                }
            }
        }
        let no_clients = Case::new(Story::default(), Meta::default(), Vec::new(), Vec::new());
        let report = judge_case(&no_clients, traffic.audit.into_iter().map(Ok::<_, JudgeError>))?;
        report.met().for_each(|(what, count)| *met.entry(what).or_default() += count);
        let of_keys =
            report.checks.iter().filter(|(name, _)| name.starts_with("keys") || name.starts_with("priorities"));
        failed
            .extend(of_keys.flat_map(|(_, findings)| &findings.violations).map(|text| format!("seed {seed}: {text}")));
    }
    println!("{requests} requests; {met:?}");
    assert!(failed.is_empty(), "{} failures: {}", failed.len(), failed.join("\n"));
    assert!(requests > 20_000, "{requests}");
    assert!(KeyLimit::ALL.iter().all(|limit| met.get(limit.name()) > Some(&100)), "{met:?}");
    Ok(())
}
