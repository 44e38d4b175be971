//! Definitions of sagas in a file: YAML, or JSON, which is a subset of it. Each mistake is named with its line, whether it is found
//! here or by the server.

use std::time::Duration;

use ticketrail_client::saga::{Definition, Review, Step};
use ticketrail_input::Mistake;
use ticketrail_input::document::{Entry, Node, Plain, Value, unknown_key};

use crate::parse;

/// A definition, and where each of its fields stands in the file.
#[derive(Debug)]
pub(crate) struct SagaFile {
    /// The definition.
    pub(crate) definition: Definition,
    root: Node,
}

type Read<T> = Result<T, Mistake>;

impl SagaFile {
    /// Reads a file.
    pub(crate) fn parse(text: &str) -> Read<Self> {
        let root = Node::from_yaml(text)?;
        Ok(Self { definition: definition(Part(&root))?, root })
    }

    /// The line of a field that the server names, such as `definition.steps[2].after`. If the field is not in the file, it is the
    /// line of what should have it.
    pub(crate) fn line_of(&self, field: &str) -> u64 {
        let mut node = &self.root;
        let mut line = node.line;
        for part in field.trim_start_matches("definition").split(['.', '[']).filter(|part| !part.is_empty()) {
            let found =
                if let (Value::List(items), Ok(number)) = (&node.value, part.trim_end_matches(']').parse::<usize>()) {
                    items.get(number).map(|item| (item, item.line))
                } else {
                    let key = if part == "name" && std::ptr::eq(node, &self.root) { "saga" } else { part };
                    node.entry(key).map(|entry| (&entry.node, entry.line))
                };
            let Some(found) = found else { break };
            (node, line) = found;
        }
        line
    }

    /// The queues and topics whose names are empty, which means the same as none. A template may have lacked a value.
    pub(crate) fn empty_names(&self) -> Vec<Mistake> {
        let part = |key| self.root.entry(key).map(|entry| &entry.node);
        let steps = if let Some(Value::List(steps)) = part("steps").map(|node| &node.value) { &steps[..] } else { &[] };
        let empty = |node: &Node| {
            let entries = ["undo", "publish", "queue"].map(|key| node.entry(key)).into_iter().flatten();
            let say = |Entry { key, line, .. }: &Entry| {
                Mistake::new(*line, format!("{key} is empty, so there is no {key} here"))
            };
            entries.filter(|entry| entry.node.as_text() == Some("")).map(say).collect::<Vec<_>>()
        };
        steps.iter().chain(part("cancelled")).chain(part("review")).flat_map(empty).collect()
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
        let text =
            |part: Part<'_>| part.0.as_text().map(str::to_owned).ok_or_else(|| part.not(&format!("a text for {key}")));
        self.find(key).map(text).transpose()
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
        parse::duration(text).map(Some).map_err(|wrong| part.wrong(format!("{key}: {wrong}")))
    }

    fn count(self, key: &str) -> Read<Option<u32>> {
        let count = |part: Part<'_>| part.0.read().map_err(|mistake| part.wrong(format!("{key}: {}", mistake.what)));
        self.find(key).map(count).transpose()
    }

    /// The names of a list.
    fn names(self, key: &str) -> Read<Option<Vec<&'a str>>> {
        let Some(part) = self.find(key) else { return Ok(None) };
        let wrong = |node| Part(node).not(&format!("{key} as a list of steps such as [pay]"));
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

const KEYS: [&str; 6] = ["saga", "deadline", "steps", "cancelled", "review", "retention"];
const STEP_KEYS: [&str; 12] =
    ["name", "after", "queue", "undo", "signal", "pivot", "status", "publish", "window", "wait", "optional", "retry"];

fn definition(root: Part<'_>) -> Read<Definition> {
    root.of_keys("a definition", &KEYS)?;
    let missing =
        |key: &str, example: &str| root.wrong(format!("expected {key}, but there is none; add `{key}: {example}`"));
    let name = root.text("saga")?.ok_or_else(|| missing("saga", "order"))?;
    let deadline = root.time("deadline")?.ok_or_else(|| missing("deadline", "15m"))?;
    let steps = root.find("steps").ok_or_else(|| missing("steps", "[{name: pay, queue: payment}]"))?;
    let Value::List(steps) = &steps.0.value else { return Err(steps.not("steps as a list")) };
    let mut definition = Definition::new(name).deadline(deadline);
    for node in steps {
        definition = definition.step(step(Part(node))?);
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
    Ok(with(definition, root.time("retention")?, Definition::retention))
}

fn step(node: Part<'_>) -> Read<Step> {
    node.of_keys("a step", &STEP_KEYS)?;
    let name =
        node.text("name")?.ok_or_else(|| node.wrong("expected a step with a name, but it has none; add `name:`"))?;
    let step = match (node.text("queue")?, node.flag("signal")?, node.time("wait")?) {
        // The server takes a step without a queue for one that is done at once.
        (Some(queue), false, None) if queue.is_empty() => {
            let what = format!(
                "expected the name of a queue for step {name}, but it is empty; a step without work has no `queue:`"
            );
            return Err(node.find("queue").unwrap_or(node).wrong(what));
        }
        (Some(queue), false, None) => Step::queue(name, queue),
        (None, true, None) => Step::signal(name),
        (None, false, Some(time)) => Step::pause(name, time),
        (None, false, None) => Step::instant(name),
        _ => {
            let what =
                format!("expected one of queue, signal and wait, but step {name} has several; make two steps of it");
            return Err(node.wrong(what));
        }
    };
    let step = with(step, node.names("after")?, Step::after);
    let step = with(step, node.text("undo")?, Step::undo);
    let step = with(step, node.text("status")?, Step::status);
    let step = with(step, node.text("publish")?, Step::publish);
    let step = with(step, node.time("window")?, Step::window);
    let step = if node.flag("pivot")? { step.pivot() } else { step };
    let step = if node.flag("optional")? { step.optional() } else { step };
    let Some(retry) = node.find("retry") else { return Ok(step) };
    retry.of_keys("retry", &["max_attempts", "backoff_base", "backoff_cap"])?;
    let step = with(step, retry.count("max_attempts")?, Step::max_attempts);
    match (retry.time("backoff_base")?, retry.time("backoff_cap")?) {
        (Some(base), Some(cap)) => Ok(step.backoff(base, cap)),
        (None, None) => Ok(step),
        _ => Err(retry.wrong("expected backoff_base and backoff_cap together, but there is only one; add the other")),
    }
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
            .retention(seconds(7 * 86_400));
        assert_eq!(read.definition, expected);
    }

    #[test]
    fn names_stay_as_they_are_written_and_empty_ones_are_told() {
        let text =
            "saga: no\ndeadline: 5m\nsteps:\n  - { name: 010, queue: 1.10, status: 007,\n      undo: '' }\n---\n";
        let read = SagaFile::parse(text).expect("a definition");
        let expected = Definition::new("no").deadline(Duration::from_secs(300));
        assert_eq!(read.definition, expected.step(Step::queue("010", "1.10").status("007")));
        assert_eq!(read.empty_names(), [Mistake::new(5, "undo is empty, so there is no undo here")]);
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
        ] {
            assert_eq!(read.line_of(field), line, "{field}");
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_line_and_the_mend() {
        for (from, to, line, says) in [
            ("deadline: 15m", "deadline: 15", 2, "each number needs a unit"),
            ("deadline: 15m", "deadline: 15M", 2, "minutes or months"),
            ("queue: fraud.check", "queue: ''", 6, "but it is empty"),
            ("queue: fraud.check", "queue:", 6, "expected a text for queue, but got nothing"),
            ("deadline: 15m\n", "", 1, "add `deadline: 15m`"),
            ("    queue: fraud.check", "    que: fraud.check", 6, "did you mean queue?"),
            ("signal: true", "signal: perhaps", 9, "expected true or false"),
            ("signal: true", "signal: true, queue: store", 9, "make two steps"),
            ("after: []", "after: reserve", 7, "as a list of steps"),
            ("max_attempts: 3", "max_attempts: many", 8, "expected a whole number"),
            (", backoff_cap: 1m", "", 8, "add the other"),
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
