//! Lists in large texts: what they cost, and that pages and excerpts change nothing that a saga does.

use std::cell::Cell;

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, Command, Commit, InitCluster, PutSaga, QueueRef, Receive, SagaChange, SagaDefinition, SagaKey, SagaStep,
    SagaVerb, Settle, StartSaga, UseFormat, Verdict,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::query::{Delivery, SagaInfo, SagaPhase};
use ticketrail_core::reply::Answered;
use ticketrail_core::{
    Answer, Entry, LogPosition, MemView, Query, Rejection, Request, Timestamp, View, ViewError, answer, apply,
};

/// The last format that stores an input whole, and scans it for each item.
const WHOLE_INPUTS: UseFormat = UseFormat { format: 10 };

/// A state that counts the bytes that are read from it. No text is scanned without being read.
#[derive(Default)]
struct Machine {
    view: MemView,
    read: Cell<usize>,
    index: u64,
}

impl View for Machine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let found = self.view.get(key)?;
        self.read.set(self.read.get() + found.as_ref().map_or(0, Bytes::len));
        Ok(found)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let found = self.view.scan(from, to, limit)?;
        self.read.set(self.read.get() + found.iter().map(|(_, value)| value.len()).sum::<usize>());
        Ok(found)
    }
}

fn key() -> SagaKey {
    SagaKey { namespace: "shop".into(), definition: "order".into(), id: "o-1".into(), shadow: false }
}

fn start(input: &str) -> Command {
    let verb = Some(SagaVerb::Start(StartSaga { input: input.to_owned().into(), ..StartSaga::default() }));
    Command::Commit(Commit { saga: vec![SagaChange { saga: Some(key()), verb }], atomic: true, ..Commit::default() })
}

impl Machine {
    /// A saga that has passed `split` with this output, and runs `wrap` for each item of `list` for which `when` holds.
    fn at_list(format: UseFormat, list: &str, when: &str, input: &str, output: &str) -> Self {
        let mut machine = Self::default();
        let step = |name: &str| SagaStep { name: name.into(), queue: name.into(), ..SagaStep::default() };
        let steps = vec![
            SagaStep { pivot: true, ..step("split") },
            // The start does not evaluate what is behind a condition on a step.
            SagaStep { each: list.into(), when: "steps.split.done".into(), queue: String::new(), ..step("lines") },
            SagaStep { parent: "lines".into(), when: when.into(), ..step("wrap") },
        ];
        let definition = SagaDefinition { name: "order".into(), deadline_ms: 900_000, steps, ..Default::default() };
        for command in [
            Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }),
            Command::UseFormat(format),
            Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) }),
            start(input),
        ] {
            machine.apply(command).expect("no refusal");
        }
        machine.work("split", output).expect("a message");
        machine
    }

    fn apply(&mut self, command: Command) -> Result<Answered, Rejection> {
        self.index += 1;
        let entry = Entry::new(Timestamp(1_767_225_600_000), vec![Request::anonymous(command)]);
        let mut outcome = apply(self, LogPosition { term: 1, index: self.index }, &entry).expect("no fault");
        self.view.commit(&outcome.writes);
        outcome.replies.remove(0).map(|reply| reply.answered.expect("an answer"))
    }

    /// Receives one message and acks it, each in an entry of its own.
    fn work(&mut self, queue: &str, output: &str) -> Option<Delivery> {
        let queues = vec![QueueRef { namespace: "shop".into(), name: queue.into() }];
        let received = self.apply(Command::Receive(Receive { queues, max: 1, ..Receive::default() }));
        let Ok(Answered::Received(received)) = received else { return None };
        let Ok(Answer::Deliveries(mut found)) = answer(self, &Query::Deliver(received)) else { panic!("no answer") };
        let delivery = found.pop()?;
        let verdict = Some(Verdict::Ack(Ack { output: output.to_owned().into() }));
        let settle = vec![Settle { token: delivery.token.clone(), verdict, report: None }];
        self.apply(Command::Commit(Commit { settle, atomic: true, ..Commit::default() })).expect("acked");
        Some(delivery)
    }

    /// Works until no message is left. Returns the bodies, and the saga then.
    fn finish(&mut self) -> (Vec<Bytes>, SagaInfo) {
        let bodies = std::iter::from_fn(|| self.work("wrap", "")).map(|delivery| delivery.content.body).collect();
        check_all(&self.view).expect("the state is whole");
        let shown = answer(&self.view, &Query::Saga { saga: key(), with_payloads: true });
        let Ok(Answer::Saga(Some(saga))) = shown else { panic!("expected a saga") };
        (bodies, *saga)
    }
}

/// A text with so many lines, each of about so many bytes.
fn order(count: usize, bytes: usize) -> String {
    let lines: Vec<String> =
        (0..count).map(|n| format!(r#"{{"n": {n}, "pad": "{}"}}"#, "x".repeat(bytes + n % 7))).collect();
    let (lines, note) = (lines.join(" ,"), "é".repeat(100));
    format!(r#"{{"gift": true, "least": 3, "none": null, "map": {{"a": "b"}}, "lines": [{lines}], "note": "{note}"}}"#)
}

#[test]
fn ten_times_the_items_read_about_ten_times_the_bytes() {
    let cost = |format, when: &str, count| {
        let mut machine = Machine::at_list(format, "input.lines", when, &order(count, 900), "");
        let (bodies, saga) = machine.finish();
        assert_eq!((bodies.len(), saga.phase), (count, SagaPhase::Completed), "{when}");
        machine.read.get()
    };
    for when in ["", "input.gift", "item.n >= 0 and has(input.note) and not has(input.lines[0].gift)"] {
        let [few, many] = [100, 1_000].map(|count| cost(UseFormat::newest(), when, count));
        // Each read of an item also reads the offsets of the list: 8 bytes for each item, and never more than half a page.
        assert!(many < 20 * few, "{when}: {few} bytes for 100 items, {many} for 1,000");
    }
    assert!(cost(WHOLE_INPUTS, "", 1_000) > 50 * cost(WHOLE_INPUTS, "", 100), "the count must notice a whole input");
}

#[test]
fn pages_and_excerpts_change_no_decision_no_error_and_no_item() {
    let paths =
        ["gift", "least", "none", "map", "map.a", "map.a.b", "lines", "lines[39].n", "lines[40]", "note", "typo"];
    let forms = ["PATH", "has(PATH)", "item.n >= PATH", "PATH != item.pad", "PATH == input.note"];
    let (input, binary) = (order(40, 1_300), "\u{1}".repeat(2_000));
    let mut phases = Vec::new();
    for (root, output) in [("input", ""), ("steps.split.output", &*input), ("steps.split.output", &*binary)] {
        for (path, form) in paths.iter().flat_map(|path| forms.map(|form| (path, form))) {
            let when = form.replace("PATH", &format!("{root}.{path}"));
            let list = if output == input { "steps.split.output.lines" } else { "input.lines" };
            let [old, new] = [WHOLE_INPUTS, UseFormat::newest()]
                .map(|format| Machine::at_list(format, list, &when, &input, output).finish());
            assert!(old == new, "{when}");
            phases.push((new.1.phase, new.0.is_empty()));
        }
    }
    for met in [(SagaPhase::Completed, false), (SagaPhase::Completed, true), (SagaPhase::Running, true)] {
        assert!(phases.contains(&met), "no case ends as {met:?}");
    }
}

#[test]
fn a_start_is_repeated_with_an_input_in_pages() {
    let input = order(40, 1_300);
    let mut machine = Machine::at_list(UseFormat::newest(), "input.lines", "", &input, "");
    machine.apply(start(&input)).expect("a repeat");
    machine.apply(start(&input.replace("note", "mote"))).expect_err("another last page");
}
