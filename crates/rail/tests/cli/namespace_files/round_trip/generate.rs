//! Random namespaces, as the calls of the HTTP API that create them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fastrand::Rng;
use serde_json::{Value, json};

const SECOND: u64 = 1_000;
const HOUR: u64 = 3_600 * SECOND;
const DAY: u64 = 24 * HOUR;
const YEAR: u64 = 366 * DAY;

/// Names that mean something else to YAML or TOML, or to our own files.
const NAMES: &str =
    "007 7 1.10 1.1 1e3 0x1F 1_000 no true null NULL 2026-12-24 12:30 - --- a.b a:b a: a/b inf tags steps 5us none";
/// Texts that do the same, and parts of them.
const TEXTS: &[&str] = &[
    " ",
    "!",
    "! a",
    "!!str",
    "&a",
    "&&",
    "*a",
    "<<",
    "a #1",
    "#",
    "a, b",
    "a: b",
    "- a",
    "? a",
    "|",
    ">",
    "%",
    "@",
    "`",
    "~",
    "null",
    "007",
    "1.10",
    "no",
    "18446744073709551616",
    "2026-12-24T18:00:00Z",
    "{\"n\": 1.10}",
    "[a]",
    "'",
    "'''",
    "\"",
    "\"\"\"",
    "\\",
    "\\n",
    "---",
    "...",
    "=",
    "Küche",
    "e\u{301}",
    "🍕",
    "\u{a0}",
    "\u{2028}",
    "\u{202e}",
    "\u{feff}",
    "\u{fffe}",
    "\u{ffff}",
];
const CONTROLS: &[&str] = &["\n", "\r\n", "\r", "\t", "\0", "\u{1b}", "\u{7f}", "\u{85}", "\u{9f}", "\n---\n", " \n "];

/// A method, such as `AdminService/CreateQueue`, and its request without the namespace.
pub(super) type Call = (&'static str, Value);

pub(super) struct Generator {
    rng: Rng,
    names: Vec<String>,
    /// Whether a queue may take its keys from a tag or the group.
    needs_step_keys: bool,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let mut names: Vec<String> = NAMES.split(' ').map(str::to_owned).collect();
        rng.shuffle(&mut names);
        Self { rng, names, needs_step_keys: false }
    }

    pub(super) fn namespace(mut self) -> Vec<Call> {
        let names = self.names.clone();
        let (queues, dependencies, topics, sagas) = (&names[..6], &names[4..6], &names[5..7], &names[6..8]);
        let mut calls = Vec::new();
        for name in dependencies {
            calls.push(("DependencyService/PutDependency", json!({"dependency": name, "settings": self.dependency()})));
        }
        let defaults_at = self.rng.usize(..queues.len() + 2);
        let mut inherits_key_by = false;
        for (number, name) in queues.iter().enumerate() {
            if number == defaults_at {
                let defaults = if self.rng.u8(..4) == 0 { json!({}) } else { self.settings() };
                let defaults = if self.rng.u8(..3) == 0 { with(defaults, self.keys()) } else { defaults };
                inherits_key_by = defaults["keyBy"].is_string();
                calls.push(("AdminService/SetNamespace", json!({"defaults": defaults, "autoCreate": self.rng.bool()})));
            }
            let mut settings = self.settings();
            let dead_letter_queue = self.one(&["", &format!("{name}.dlq"), &queues[(number + 1) % queues.len()]]);
            settings["deadLetterQueue"] = self.maybe(dead_letter_queue);
            let count = self.rng.usize(..=dependencies.len());
            settings["dependencies"] = self.maybe(json!({"names": dependencies[..count]}));
            let has_keys = self.rng.u8(..3) == 0;
            if has_keys {
                settings = with(settings, self.keys());
            } else if inherits_key_by {
                settings["keyBy"] = "".into();
            }
            calls.push(("AdminService/CreateQueue", json!({"queue": name, "settings": settings})));
            for _ in 0..if has_keys { self.rng.usize(..4) } else { 0 } {
                let key = if self.rng.bool() { self.text() } else { self.name() };
                let key = if self.rng.u8(..8) == 0 { key.repeat(100) } else { key };
                calls.push((
                    "AdminService/PutKeyRule",
                    json!({"queue": name, "key": key, "rule": self.rule(), "replace": true}),
                ));
            }
        }
        for name in topics {
            let retention = json!({"maxAge": self.span(SECOND, 3_660 * DAY), "maxBytes": self.count(1, u64::MAX)});
            let window = self.span(SECOND, 30 * DAY);
            let topic = json!({"topic": name, "dedupWindow": self.maybe(window), "retention": self.maybe(retention)});
            calls.push(("TopicService/CreateTopic", topic));
            for queue in &queues[..self.rng.usize(..4)] {
                let on_full = self.one(&["ON_FULL_GROW", "ON_FULL_REFUSE", "ON_FULL_SHED"]);
                let subscription = json!({"topic": name, "queue": queue, "filter": self.filter(), "onFull": on_full});
                calls.push(("TopicService/Subscribe", subscription));
            }
        }
        for (number, name) in sagas.iter().enumerate() {
            calls.push(("SagaService/PutSagaDefinition", json!({"definition": self.saga(name, number)})));
        }
        for (number, name) in names[8..13].iter().enumerate() {
            let settings = self.schedule([&queues[number], &topics[0], &sagas[0]]);
            calls.push(("ScheduleService/PutSchedule", json!({"schedule": name, "settings": settings})));
        }
        calls
    }

    fn settings(&mut self) -> Value {
        let rules = self.list(2, |it| json!({"abovePercent": it.count(0, 99), "belowPriority": it.count(1, 9)}));
        let settings = json!({
            "maxDepth": self.count(0, u64::MAX),
            "maxBytes": self.count(0, u64::MAX),
            "lease": self.span(SECOND, 12 * HOUR),
            "maxAttempts": self.count(0, 100),
            "failureWindow": self.span(SECOND, YEAR),
            "backoffBase": self.span(1, SECOND),
            "backoffCap": self.span(SECOND, DAY),
            "deadLetterQueue": "",
            "maxWait": self.span(0, YEAR),
            "expectedRate": self.rate(),
            "onGroupFailure":
                self.one(&["ON_GROUP_FAILURE_CONTINUE", "ON_GROUP_FAILURE_BLOCK", "ON_GROUP_FAILURE_DEAD_LETTER_GROUP"]),
            "shed": {"rules": rules},
            "ttl": self.span(0, YEAR),
            "outcomeRetention": self.span(0, 7 * DAY),
            "owner": self.text(),
            "runbookUrl": self.text(),
            "ageSlo": self.span(0, YEAR),
            "dedupWindow": self.span(SECOND, 30 * DAY),
            "onExpired": self.one(&["ON_EXPIRED_DROP", "ON_EXPIRED_DEAD_LETTER"]),
            "onExhausted": self.one(&["ON_EXHAUSTED_DEAD_LETTER", "ON_EXHAUSTED_DROP"]),
            "dependencies": {},
            "maxLeased": self.count(0, 1_000_000),
            "dispatchRate": self.rate(),
            "dispatchBurst": self.count(0, 1_000_000),
            "maxHold": self.span(0, YEAR),
        });
        self.some_of(settings)
    }

    /// The settings that give a queue keys.
    fn keys(&mut self) -> Value {
        let limits = json!({
            "keyMaxLeased": self.count(0, 1_000_000),
            "keyRate": self.rate(),
            "keyBurst": self.count(0, 1_000_000),
            "keyMaxDepth": self.count(0, u64::MAX),
        });
        let key_by = self.one(&["group", "header:seller", "tag:a #1", "header:Küche: 007"]);
        self.needs_step_keys |= !key_by.starts_with("header:");
        with(self.some_of(limits), json!({"keyBy": key_by, "maxWait": "0s"}))
    }

    fn rule(&mut self) -> Value {
        let rule = json!({
            "weight": self.count(1, 1_000),
            "maxLeased": self.count(0, 1_000_000),
            "rate": self.rate(),
            "burst": self.count(0, 1_000_000),
            "maxDepth": self.count(0, u64::MAX),
        });
        self.some_of(rule)
    }

    fn dependency(&mut self) -> Value {
        let settings = json!({
            "maxLeased": self.count(0, 1_000_000),
            "rate": self.rate(),
            "burst": self.count(0, 1_000_000),
            "breakerSignals": self.count(0, 10_000),
            "breakerWindow": self.span(SECOND, HOUR),
            "breakerPause": self.span(100, 60 * SECOND),
            "breakerPauseCap": self.span(60 * SECOND, DAY),
            "breakerProbes": self.count(1, 100),
        });
        self.some_of(settings)
    }

    fn filter(&mut self) -> Value {
        let condition = |it: &mut Self| {
            let (filled, other) = (json!([it.text(), it.text()]), it.list(2, |it| it.text().into()));
            let (any_of, prefixes) = if it.rng.bool() { (filled, other) } else { (other, filled) };
            json!({"tag": it.key(), "anyOf": any_of, "prefixes": prefixes})
        };
        json!({"types": self.list(3, |it| it.text().into()), "tags": self.list(2, condition)})
    }

    /// A definition with each kind of step. `number` tells it from the others in its namespace.
    fn saga(&mut self, name: &str, number: usize) -> Value {
        let names = self.names.clone();
        let (has_events, deadline) = (self.rng.bool(), self.count(SECOND, YEAR - 1) + 1);
        let work = |it: &mut Self, name: &str| {
            let step =
                json!({"undo": it.name(), "window": it.span(SECOND, deadline), "retry": it.retry(), "optional": true});
            let key = it.one(&["input.seller", "input[\"store #1\"]"]);
            let key = if it.needs_step_keys { key.into() } else { it.maybe(key) };
            with(it.some_of(step), json!({"name": name, "queue": it.name(), "key": key}))
        };
        let mut signal = json!({"window": self.span(SECOND, deadline), "optional": true});
        if has_events {
            signal = with(signal, json!({"doneOn": self.one(&[" ", "no", "! done"]), "failOn": self.id() + "fail"}));
        }
        let inner = with(work(self, &names[0]), json!({"when": self.condition("item")}));
        let mut steps = vec![
            work(self, &names[1]),
            with(self.some_of(signal), json!({"name": names[2], "signal": true})),
            json!({"name": names[3], "wait": self.span(1, deadline)}),
            json!({"name": names[4], "waitUntil": "input[\"due #1\"]"}),
            json!({"name": names[5], "each": "input.lines[0]", "steps": [inner]}),
            json!({"name": names[6]}),
        ];
        self.rng.shuffle(&mut steps);
        steps.truncate(self.rng.usize(1..=8));
        let earlier: Vec<Value> = steps.iter().map(|step| step["name"].clone()).collect();
        for (at, step) in steps.iter_mut().enumerate() {
            let after = json!({"steps": earlier[self.rng.usize(..=at)..at]});
            let more =
                json!({"after": after, "when": self.condition("input"), "status": self.text(), "publish": self.name()});
            *step = with(self.some_of(more), step.take());
        }
        if self.rng.bool() {
            steps.push(json!({"name": names[7], "pivot": true, "after": {"steps": earlier}}));
        }
        let review = json!({"status": self.text(), "owner": self.text(), "queue": self.name(), "after": self.span(SECOND, YEAR)});
        let cancelled = json!({"status": self.text(), "publish": self.name()});
        let more = json!({"review": self.some_of(review), "cancelled": self.some_of(cancelled), "retention": self.span(SECOND, YEAR),
            "idRetention": self.span(SECOND, YEAR)});
        let mut search = vec!["input.customer", "input[\"e-mail #1\"]", "input.tags[0]"];
        search.truncate(self.rng.usize(1..=search.len()));
        let more = with(more, json!({"search": search}));
        let cancel = self.id() + "cancel";
        let events =
            json!({"queue": format!("events.{number}"), "start": self.id() + "start", "cancel": self.maybe(cancel)});
        let events = has_events.then_some(events);
        with(self.some_of(more), json!({"name": name, "deadline": seconds(deadline), "steps": steps, "events": events}))
    }

    /// A schedule that does not run during a test.
    fn schedule(&mut self, [queue, topic, saga]: [&String; 3]) -> Value {
        let content = json!({
            "body": self.body(),
            "contentType": self.text(),
            "type": self.text(),
            "tags": {self.key(): self.text(), self.key(): self.text()},
            "headers": {self.key(): self.text(), self.key().repeat(self.rng.usize(1..300)): self.text()},
            "correlationId": self.text(),
            "replyTo": self.text(),
        });
        let (target, overlap) = match self.rng.u8(..3) {
            0 => {
                let more = json!({
                    "group": self.id(),
                    "priority": self.count(0, 9),
                    "ttl": self.span(1, YEAR),
                    "retry": self.retry(),
                    "deadLetterQueue": "morgue",
                });
                let overlap = self.one(&["OVERLAP_ALLOW", "OVERLAP_FORBID", "OVERLAP_REPLACE"]);
                (json!({"enqueue": {"queue": queue, "message": self.some_of(with(content, more))}}), overlap)
            }
            1 => {
                let event = with(content, json!({"aggregateId": self.id()}));
                (json!({"publish": {"topic": topic, "event": self.some_of(event)}}), "OVERLAP_ALLOW".to_owned())
            }
            _ => {
                let keys = [self.id() + "b", self.id() + "a"];
                let start = json!({"input": self.body(), "contentType": self.text(), "searchKeys": keys});
                let overlap = self.one(&["OVERLAP_ALLOW", "OVERLAP_FORBID"]);
                (json!({"saga": with(self.some_of(start), json!({"definition": saga}))}), overlap)
            }
        };
        let (expression, start) = if self.rng.bool() {
            let start = self.one(&["1970-01-01T00:00:00Z", "2500-01-01T00:00:00.001Z"]);
            let start = if start.starts_with("1970") { self.maybe(start) } else { start.into() };
            (if start.is_null() { "@every 300d" } else { "@every 365d 1ms" }.to_owned(), start)
        } else {
            let start = self.one(&["2500-01-01T00:00:00Z", "2500-02-28T23:59:59.999Z"]);
            (
                self.one(&["* * * * *", "*/5  2 * * mon-fri", "0 12 */1 * MON", "@daily", "30 0 4 1,15 * *"]),
                start.into(),
            )
        };
        let more = json!({
            "timeZone": self.one(&["UTC", "Europe/Berlin", "Etc/GMT+5"]),
            "catchUp": self.count(0, if overlap == "OVERLAP_ALLOW" { 100 } else { 1 }),
            "end": self.one(&["2999-01-01T00:00:00.5Z", "9999-12-31T23:59:59Z"]),
        });
        with(with(self.some_of(more), target), json!({"expression": expression, "start": start, "overlap": overlap}))
    }

    fn retry(&mut self) -> Value {
        let retry = json!({"maxAttempts": self.count(0, 100), "backoffBase": self.span(1, SECOND), "backoffCap": self.span(SECOND, DAY)});
        self.some_of(retry)
    }

    fn condition(&mut self, root: &str) -> String {
        let text = Value::from(self.text());
        self.one(&[&format!("{root}.a == {text}"), &format!("not {root}.paid"), &format!(" {root}.n > 1.10\n"), "true"])
    }

    fn body(&mut self) -> String {
        let bytes = match self.rng.u8(..3) {
            0 => std::iter::repeat_with(|| self.rng.u8(..)).take(40).collect(),
            1 => self.text().repeat(200).into_bytes(),
            _ => self.text().into_bytes(),
        };
        STANDARD.encode(bytes)
    }

    fn name(&mut self) -> String {
        self.names[self.rng.usize(..self.names.len())].clone()
    }

    /// Any text, which may be empty.
    fn text(&mut self) -> String {
        (0..self.rng.usize(..4))
            .map(|_| if self.rng.u8(..4) == 0 { self.one(CONTROLS) } else { self.one(TEXTS) })
            .collect()
    }

    /// A text that is not empty.
    fn key(&mut self) -> String {
        Some(self.text()).filter(|text| !text.is_empty()).unwrap_or_else(|| self.name())
    }

    /// A text without control characters.
    fn id(&mut self) -> String {
        self.text().replace(char::is_control, "")
    }

    /// A number in a range, often at one of its ends.
    fn count(&mut self, least: u64, most: u64) -> u64 {
        [least, most, self.rng.u64(least..=most)][self.rng.usize(..3)]
    }

    fn span(&mut self, least_ms: u64, most_ms: u64) -> String {
        seconds(self.count(least_ms, most_ms))
    }

    fn rate(&mut self) -> f64 {
        let most = if self.rng.bool() { 1 } else { 1_000_000_000 };
        self.count(0, most) as f64 / 1_000.0
    }

    fn one(&mut self, choices: &[&str]) -> String {
        choices[self.rng.usize(..choices.len())].to_owned()
    }

    fn list(&mut self, most: usize, item: impl Fn(&mut Self) -> Value) -> Value {
        (0..self.rng.usize(..=most)).map(|_| item(self)).collect()
    }

    fn maybe(&mut self, value: impl Into<Value>) -> Value {
        if self.rng.bool() { value.into() } else { Value::Null }
    }

    /// An object without about a third of its fields.
    fn some_of(&mut self, mut object: Value) -> Value {
        object.as_object_mut().expect("an object").retain(|_, _| self.rng.u8(..3) != 0);
        object
    }
}

/// An object with the fields of both.
fn with(mut object: Value, mut more: Value) -> Value {
    object.as_object_mut().expect("an object").append(more.as_object_mut().expect("an object"));
    object
}

fn seconds(millis: u64) -> String {
    format!("{}.{:03}s", millis / 1_000, millis % 1_000)
}
