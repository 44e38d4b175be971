//! Definitions of sagas in a file: YAML, or JSON, which is a subset of it. Each mistake is named with its line, whether it is found
//! here or by the server.

pub(crate) mod table;

use std::time::Duration;

use ticketrail_client::MessageRetry;
use ticketrail_client::saga::{Definition, Events, Review, Step};
use ticketrail_input::Mistake;
use ticketrail_input::document::{Entry, Node, Plain, Value, unknown_key};

use crate::settings::precision;
use crate::yaml;
use crate::{empty, parse};

/// A definition, and where each of its fields stands in the file.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SagaFile {
    /// The definition.
    pub(crate) definition: Definition,
    /// What errors call the file.
    pub(crate) origin: String,
    /// `None`: the definition is from the server.
    root: Option<Node>,
}

impl From<Definition> for SagaFile {
    fn from(definition: Definition) -> Self {
        Self { definition, origin: String::new(), root: None }
    }
}

type Read<T> = Result<T, Mistake>;

impl SagaFile {
    /// Reads a file.
    pub(crate) fn parse(text: &str) -> Read<Self> {
        let root = empty::resolve(yaml::parse(text)?)?;
        Part(&root).of_keys("a definition", &KEYS)?;
        let name = Part(&root).text("saga")?.ok_or_else(|| Part(&root).lacks("saga", "order"))?;
        Self::read(name, root)
    }

    /// Reads a definition in a file for `rail apply`, where its key is its name.
    pub(crate) fn named(entry: &Entry) -> Read<Self> {
        let mut root = entry.node.clone();
        root.line = entry.line;
        Part(&root).of_keys(&format!("saga {}", entry.key), &KEYS[1..])?;
        Self::read(entry.key.clone(), root)
    }

    fn read(name: String, root: Node) -> Read<Self> {
        let definition = definition(name, Part(&root))?;
        Ok(Self { root: Some(root), ..definition.into() })
    }

    /// A text about a field, after the file and the field's line.
    pub(crate) fn about(&self, field: &str, what: &str) -> String {
        Mistake::new(self.line_of(field), what.trim_start_matches("definition.")).in_file(&self.origin)
    }

    /// The line of a field that the server names, such as `definition.steps[2].after`. If the field is not in the file, it is the
    /// line of what should have it.
    fn line_of(&self, field: &str) -> u64 {
        let Some(root) = &self.root else { return 0 };
        let mut node = root;
        let mut line = node.line;
        for part in field.trim_start_matches("definition").split(['.', '[']).filter(|part| !part.is_empty()) {
            let found =
                if let (Value::List(items), Ok(number)) = (&node.value, part.trim_end_matches(']').parse::<usize>()) {
                    items.get(number).map(|item| (item, item.line))
                } else {
                    let key = if part == "name" && std::ptr::eq(node, root) { "saga" } else { part };
                    node.entry(key).map(|entry| (&entry.node, entry.line))
                };
            let Some(found) = found else { break };
            (node, line) = found;
        }
        line
    }

    /// A note on each duration that is rounded.
    pub(crate) fn rounded(&self) -> Vec<Mistake> {
        self.root.as_ref().map(precision::notes).unwrap_or_default()
    }
}

/// A value of the file.
#[derive(Clone, Copy)]
struct Part<'a>(&'a Node);

impl<'a> Part<'a> {
    fn wrong(self, what: impl Into<String>) -> Mistake {
        Mistake::new(self.0.line, what)
    }

    fn not(self, expected: &str) -> Mistake {
        self.wrong(format!("expected {expected}, but got {}", self.0.show()))
    }

    fn lacks(self, key: &str, example: &str) -> Mistake {
        self.wrong(format!("expected {key}, but there is none; add `{key}: {example}`"))
    }

    fn find(self, key: &str) -> Option<Part<'a>> {
        self.0.entry(key).map(|entry| Part(&entry.node))
    }

    /// Checks that it is a table, and that all its keys are known.
    fn of_keys(self, what: &str, known: &[&str]) -> Read<()> {
        let Value::Table(entries) = &self.0.value else {
            return Err(self.not(&format!("{what} as a table of {}", known.join(", "))));
        };
        match entries.iter().find(|entry| !known.contains(&entry.key.as_str())) {
            Some(entry) => Err(Mistake::new(entry.line, format!("in {what}: {}", unknown_key(&entry.key, known)))),
            None => Ok(()),
        }
    }

    fn text(self, key: &str) -> Read<Option<String>> {
        let text = |part: Part<'_>| {
            let (got, fix) = (part.0.show(), part.0.how_to_quote());
            let wrong = || part.wrong(format!("expected a text for {key}, but got {got}{fix}"));
            part.0.as_text().map(str::to_owned).ok_or_else(wrong)
        };
        self.find(key).map(text).transpose()
    }

    /// Its list `steps`. `None`: it has none.
    fn steps(self) -> Read<Option<&'a [Node]>> {
        let Some(part) = self.find("steps") else { return Ok(None) };
        let Value::List(steps) = &part.0.value else { return Err(part.not("steps as a list")) };
        Ok(Some(steps))
    }

    fn flag(self, key: &str) -> Read<bool> {
        let Some(part) = self.find(key) else { return Ok(false) };
        let Value::Plain(Plain::Flag(flag), _) = part.0.value else {
            return Err(part.not(&format!("true or false for {key}")));
        };
        Ok(flag)
    }

    fn time(self, key: &str) -> Read<Option<Duration>> {
        let Some(part) = self.find(key) else { return Ok(None) };
        let text = part.0.as_text().ok_or_else(|| part.not(&format!("a duration such as 15m for {key}")))?;
        let read = if key == "wait" { parse::delay(text) } else { parse::duration(text) };
        read.map(precision::whole_millis).map(Some).map_err(|wrong| part.wrong(format!("{key}: {wrong}")))
    }

    fn count(self, key: &str) -> Read<Option<u32>> {
        let count = |part: Part<'_>| part.0.read().map_err(|mistake| part.wrong(format!("{key}: {}", mistake.what)));
        self.find(key).map(count).transpose()
    }

    /// The texts of a list. `what` says what they are.
    fn texts(self, key: &str, what: &str) -> Read<Option<Vec<&'a str>>> {
        let Some(part) = self.find(key) else { return Ok(None) };
        let wrong = |node| Part(node).not(&format!("{key} as a list of {what}"));
        let Value::List(items) = &part.0.value else { return Err(wrong(part.0)) };
        items.iter().map(|item| item.as_text().ok_or_else(|| wrong(item))).collect::<Read<_>>().map(Some)
    }
}

/// Sets a field if the file has a value for it.
fn with<T, V>(target: T, value: Option<V>, set: impl FnOnce(T, V) -> T) -> T {
    match value {
        Some(value) => set(target, value),
        None => target,
    }
}

const KEYS: [&str; 9] =
    ["saga", "deadline", "steps", "events", "cancelled", "review", "retention", "id_retention", "search"];
const STEP_KEYS: [&str; 19] = [
    "name",
    "after",
    "when",
    "queue",
    "undo",
    "key",
    "signal",
    "done_on",
    "fail_on",
    "each",
    "steps",
    "pivot",
    "status",
    "publish",
    "window",
    "wait",
    "wait_until",
    "optional",
    "retry",
];

fn definition(name: String, root: Part<'_>) -> Read<Definition> {
    let deadline = root.time("deadline")?.ok_or_else(|| root.lacks("deadline", "15m"))?;
    let steps = root.steps()?.ok_or_else(|| root.lacks("steps", "[{name: pay, queue: payment}]"))?;
    let mut definition = Definition::new(name).deadline(deadline);
    for node in steps {
        definition = definition.step(outer_step(Part(node))?);
    }
    if let Some(node) = root.find("events") {
        node.of_keys("events", &["queue", "start", "cancel"])?;
        let events = Events::new(node.text("queue")?.ok_or_else(|| node.lacks("queue", "order.events"))?);
        let events = with(events, node.text("start")?, Events::start);
        definition = definition.events(with(events, node.text("cancel")?, Events::cancel));
    }
    if let Some(cancelled) = root.find("cancelled") {
        cancelled.of_keys("cancelled", &["status", "publish"])?;
        definition = with(definition, cancelled.text("status")?, Definition::cancelled);
        definition = with(definition, cancelled.text("publish")?, Definition::cancelled_event);
    }
    if let Some(node) = root.find("review") {
        node.of_keys("review", &["status", "owner", "queue", "after"])?;
        let review = Review::new(node.text("status")?.unwrap_or_default());
        let review = with(review, node.text("owner")?, Review::owner);
        let review = with(review, node.text("queue")?, Review::queue);
        definition = definition.review(with(review, node.time("after")?, Review::after));
    }
    let search = root.texts("search", "paths such as [input.customer]")?.unwrap_or_default();
    definition = search.into_iter().fold(definition, Definition::search);
    definition = with(definition, root.time("id_retention")?, Definition::id_retention);
    Ok(with(definition, root.time("retention")?, Definition::retention))
}

/// A step with its inner steps.
fn outer_step(node: Part<'_>) -> Read<Step> {
    let outer = step(node)?;
    let inner = match (node.find("each"), node.steps()?) {
        (Some(_), Some(inner)) => inner,
        (Some(_), None) => return Err(node.lacks("steps", "[{name: reserve, queue: stock}]")),
        (None, Some(_)) => return Err(node.lacks("each", "input.lines")),
        (None, None) => &[],
    };
    inner.iter().try_fold(outer, |outer, node| {
        let inner = step(Part(node))?;
        match node.entry("each").or(node.entry("steps")) {
            Some(Entry { key, line, .. }) => Err(Mistake::new(
                *line,
                format!("expected an inner step with a queue, but it has {key}; lists do not nest"),
            )),
            None => Ok(outer.step(inner)),
        }
    })
}

/// A step with nothing but its name and its work.
fn bare_step(node: Part<'_>) -> Read<Step> {
    let name =
        node.text("name")?.ok_or_else(|| node.wrong("expected a step with a name, but it has none; add `name:`"))?;
    let kinds = [
        node.text("queue")?.map(|queue| Step::queue(&name, queue)),
        node.flag("signal")?.then(|| Step::signal(&name)),
        node.time("wait")?.map(|time| Step::pause(&name, time)),
        node.text("wait_until")?.map(|path| Step::pause_until(&name, path)),
        node.text("each")?.map(|path| Step::each(&name, path)),
    ];
    let mut kinds = kinds.into_iter().flatten();
    match (kinds.next(), kinds.next()) {
        (None, _) => Ok(Step::instant(name)),
        (Some(step), None) => Ok(step),
        (Some(_), Some(_)) => Err(node.wrong(format!(
            "expected one of queue, signal, wait, wait_until and each, but step {name} has several; make two steps of it"
        ))),
    }
}

/// A step without its inner steps.
fn step(node: Part<'_>) -> Read<Step> {
    node.of_keys("a step", &STEP_KEYS)?;
    let step = with(bare_step(node)?, node.text("when")?, Step::when);
    let step = with(step, node.text("done_on")?, Step::done_on);
    let step = with(step, node.text("fail_on")?, Step::fail_on);
    let step = with(step, node.texts("after", "steps such as [pay]")?, Step::after);
    let step = with(step, node.text("undo")?, Step::undo);
    let step = with(step, node.text("key")?, Step::key);
    let step = with(step, node.text("status")?, Step::status);
    let step = with(step, node.text("publish")?, Step::publish);
    let step = with(step, node.time("window")?, Step::window);
    let step = if node.flag("pivot")? { step.pivot() } else { step };
    let step = if node.flag("optional")? { step.optional() } else { step };
    let Some(retry) = node.find("retry") else { return Ok(step) };
    retry.of_keys("retry", &["max_attempts", "backoff_base", "backoff_cap"])?;
    let retry = MessageRetry {
        max_attempts: retry.count("max_attempts")?,
        backoff_base: retry.time("backoff_base")?,
        backoff_cap: retry.time("backoff_cap")?,
    };
    Ok(if retry == MessageRetry::default() { step } else { step.retry(retry) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The definition of the documentation.
    const ORDER: &str = "\
saga: order
deadline: 15m
steps:
  - { name: reserve, queue: stock.reserve, undo: stock.release, status: RESERVED }
  - name: check
    queue: fraud.check
    after: []
    retry: { max_attempts: 3, backoff_base: 1s, backoff_cap: 1m }
  - { name: accept, signal: true, window: 2m, after: [reserve, check] }
  - { name: confirm, pivot: true, status: CONFIRMED }
  - { name: rest, wait: 10s }
  - { name: notify, queue: notify, optional: true }
cancelled: { status: CANCELLED }
review: { status: REVIEW, owner: orders-team, queue: orders.review, after: 24h }
retention: 7d
search:
  - input.customer
  - steps.check.output.case
id_retention: 30d
";

    #[test]
    fn a_file_says_what_the_sdk_can_say() {
        let seconds = Duration::from_secs;
        let read = SagaFile::parse(ORDER).expect("a definition");
        let expected = Definition::new("order")
            .deadline(seconds(900))
            .step(Step::queue("reserve", "stock.reserve").undo("stock.release").status("RESERVED"))
            .step(Step::queue("check", "fraud.check").after([]).max_attempts(3).backoff(seconds(1), seconds(60)))
            .step(Step::signal("accept").window(seconds(120)).after(["reserve", "check"]))
            .step(Step::instant("confirm").pivot().status("CONFIRMED"))
            .step(Step::pause("rest", seconds(10)))
            .step(Step::queue("notify", "notify").optional())
            .cancelled("CANCELLED")
            .review(Review::new("REVIEW").owner("orders-team").queue("orders.review").after(seconds(86_400)))
            .retention(seconds(7 * 86_400))
            .id_retention(seconds(30 * 86_400))
            .search("input.customer")
            .search("steps.check.output.case");
        assert_eq!(read.definition, expected);
    }

    #[test]
    fn names_stay_as_they_are_written_and_none_is_no_name() {
        let text =
            "saga: no\ndeadline: 5m\nsteps:\n  - { name: 010, queue: 1.10, status: 007,\n      undo: none }\n---\n";
        let read = SagaFile::parse(text).expect("a definition");
        let expected = Definition::new("no").deadline(Duration::from_secs(300));
        assert_eq!(read.definition, expected.step(Step::queue("010", "1.10").status("007")));
    }

    #[test]
    fn a_field_that_the_server_names_has_its_line() {
        let read = SagaFile::parse(ORDER).expect("a definition");
        for (field, line) in [
            ("definition.name", 1),
            ("definition.deadline", 2),
            ("definition.steps[0].undo", 4),
            ("definition.steps[1].after", 7),
            ("definition.steps[1].retry.max_attempts", 8),
            ("definition.steps[3].name", 10),
            ("definition.steps[3].queue", 10),
            ("definition.review.after", 14),
            ("definition.search[1]", 18),
        ] {
            assert_eq!(read.line_of(field), line, "{field}");
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_line_and_the_mend() {
        for (from, to, line, says) in [
            ("deadline: 15m", "deadline: 15", 2, "each number needs a unit"),
            ("deadline: 15m", "deadline: 15M", 2, "minutes or months"),
            ("queue: fraud.check", "queue: ''", 6, "steps.queue: the value is empty"),
            ("queue: fraud.check", "queue:", 6, "steps.queue: the value is empty"),
            ("deadline: 15m\n", "", 1, "add `deadline: 15m`"),
            ("    queue: fraud.check", "    que: fraud.check", 6, "did you mean queue?"),
            ("signal: true", "signal: perhaps", 9, "expected true or false"),
            ("signal: true", "signal: true, queue: store", 9, "make two steps"),
            ("after: []", "after: reserve", 7, "as a list of steps"),
            ("max_attempts: 3", "max_attempts: many", 8, "expected a whole number"),
            ("backoff_cap: 1m", "backoff_cap: 1", 8, "each number needs a unit"),
            ("signal: true", "signal: true, when: ''", 9, "steps.when: the value is empty"),
            ("queue: notify", "queue: notify, key: ''", 12, "steps.key: the value is empty"),
            ("undo: stock.release", "undo: ''", 4, "write none to turn it off"),
            ("wait: 10s", "wait: 1month", 11, "write it in days"),
            ("wait: 10s", "wait: 10s, wait_until: input.at", 11, "make two steps"),
            ("wait: 10s", "each: input.lines", 11, "add `steps:"),
            ("wait: 10s", "steps: [{name: a, queue: a}]", 11, "add `each:"),
            ("wait: 10s", "each: input.a, steps: [\n      {name: b, each: item.b}]", 12, "lists do not nest"),
            ("retention: 7d", "events: {start: Placed}", 15, "add `queue: order.events`"),
            ("- input.customer", "- [input.customer]", 17, "search as a list of paths"),
            ("{ name: rest, wait: 10s }", "{ wait: 10s }", 11, "add `name:`"),
        ] {
            let text = ORDER.replacen(from, to, 1);
            assert_ne!(text, ORDER, "{from}");
            let mistake = SagaFile::parse(&text).expect_err(to);
            assert!(mistake.what.contains(says), "{to}: {}", mistake.what);
            assert_eq!(mistake.line, line, "{to}: {}", mistake.what);
        }
        let broken = SagaFile::parse("saga: order\nsteps: [").expect_err("no YAML");
        assert!(broken.what.contains("expected YAML") && broken.line > 0, "{broken:?}");
    }
}
