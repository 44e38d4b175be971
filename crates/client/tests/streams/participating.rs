//! Participants of sagas: each step has its effect at most once, and none after its undo.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};

use ticketrail_client::saga::{Call, FileInbox, Inbox, MemoryInbox, Participant};
use ticketrail_client::{Error, Output, TaskError, Worked};
use ticketrail_poll::until;
use ticketrail_proto::v1;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::server::{Server, State};

const LEASE: Duration = Duration::from_secs(30);
/// How long the other side may take in these tests.
const TIMEOUT: Duration = Duration::from_millis(300);

/// The message of a step of order `id`, or of its undo.
pub(crate) fn payment(id: &str, undo: bool) -> v1::SagaDelivery {
    let saga = v1::SagaKey { namespace: "default".into(), definition: "order".into(), id: id.into() };
    let direction = if undo { "undo" } else { "do" };
    v1::SagaDelivery {
        saga: Some(saga),
        step: "pay".into(),
        undo,
        idempotency_key: format!("default|order|pay|{direction}|{id}"),
        outputs: BTreeMap::from([("reserve".to_owned(), "\"shelf 7\"".into())]),
        ..Default::default()
    }
}

/// The other side: it holds money for each key, and writes down what it was asked.
#[derive(Debug, Clone, Default)]
struct Gateway(Arc<Mutex<Books>>);

#[derive(Debug, Default)]
struct Books {
    held: BTreeMap<String, u64>,
    asked: Vec<String>,
    epochs: Vec<u64>,
}

impl Gateway {
    fn note(&self, what: &str, call: &Call) {
        let mut books = self.0.lock().expect("the books");
        books.asked.push(format!("{what} {}", call.saga.id));
        books.epochs.push(call.epoch);
    }

    fn hold(&self, key: &str, total: u64) {
        self.0.lock().expect("the books").held.insert(key.to_owned(), total);
    }

    fn release(&self, key: &str) -> Option<u64> {
        self.0.lock().expect("the books").held.remove(key)
    }

    fn asked(&self) -> Vec<String> {
        self.0.lock().expect("the books").asked.clone()
    }

    fn held(&self) -> usize {
        self.0.lock().expect("the books").held.len()
    }
}

/// A participant at work. The gateway never answers for orders whose id starts with `lost` or `slow`; the former take effect.
struct Working {
    stop: oneshot::Sender<()>,
    working: JoinHandle<Result<Worked, Error>>,
}

impl Working {
    fn start<I: Inbox>(server: &Server, gateway: &Gateway, inbox: I, asks: bool) -> Self {
        let (pays, voids, knows) = (gateway.clone(), gateway.clone(), gateway.clone());
        let pay = move |total: u64, call: Call| {
            let gateway = pays.clone();
            async move {
                let shelf: Option<String> = call.output("reserve")?;
                assert_eq!(shelf.as_deref(), Some("shelf 7"));
                gateway.note("pay", &call);
                if total == 0 {
                    return Err(TaskError::permanent("DECLINED", "nothing to pay"));
                }
                let silent = || {
                    let delay = Some(Duration::from_millis(20));
                    TaskError::Retry { code: "SILENT".to_owned(), text: "no answer".to_owned(), delay }
                };
                if call.saga.id.starts_with("slow") {
                    return Err(silent());
                }
                gateway.hold(&call.idempotency_key, total);
                if call.saga.id.starts_with("lost") {
                    return Err(silent());
                }
                Output::json(&total)
            }
        };
        let void = move |_: u64, call: Call| {
            let gateway = voids.clone();
            async move {
                gateway.note(if call.in_doubt { "void perhaps" } else { "void" }, &call);
                let released = gateway.release(&call.forward_key);
                if !call.saga.id.starts_with("lost") {
                    assert_eq!(call.own_output::<u64>()?, released);
                }
                Ok(())
            }
        };
        let mut participant = Participant::new(&server.client(), inbox)
            .step("pay", pay)
            .undo("void", void)
            .timeout(TIMEOUT)
            .worker(|worker| worker.concurrency(1));
        if asks {
            participant = participant.ask("void", move |call: Call| {
                let gateway = knows.clone();
                async move {
                    gateway.note("ask", &call);
                    Ok(gateway.0.lock().expect("the books").held.contains_key(&call.forward_key))
                }
            });
        }
        let (stop, stopped) = oneshot::channel();
        let working = tokio::spawn(participant.run(async { drop(stopped.await) }));
        Self { stop, working }
    }

    async fn end(self) -> Worked {
        self.stop.send(()).expect("a participant");
        self.working.await.expect("joined").expect("worked")
    }
}

async fn ended(server: &Server, sequence: u64) -> State {
    let over = |state: &State| matches!(state, State::Acked | State::Dead(_));
    until("the message has ended", || over(&server.message(sequence).state)).await;
    server.message(sequence).state
}

#[tokio::test]
async fn a_check_reads_the_inbox_and_changes_no_later_answer() {
    let (server, gateway) = (Server::start(LEASE).await, Gateway::default());
    let folder = tempfile::tempdir().expect("a folder");
    assert!(!FileInbox::open(folder.path().join("other")).expect("an inbox").answers_checks());
    let inbox = FileInbox::builder(folder.path().join("inbox")).answers_checks().open().expect("an inbox");
    let working = Working::start(&server, &gateway, inbox, false);
    let check = |step| server.put_saga("void", "no JSON", v1::SagaDelivery { check: true, ..step });
    let no_record = State::Dead("NO_RECORD".to_owned());

    assert_eq!(ended(&server, check(payment("o-1", true))).await, no_record);
    assert_eq!(ended(&server, server.put_saga("pay", "42", payment("o-1", false))).await, State::Acked);
    let checked = check(payment("o-1", true));
    assert_eq!(ended(&server, checked).await, State::Acked);
    assert_eq!(server.message(checked).output, "");
    assert_eq!(ended(&server, server.put_saga("void", "42", payment("o-1", true))).await, State::Acked);
    assert_eq!(ended(&server, check(payment("o-1", true))).await, State::Dead("STEP_UNDONE".to_owned()));

    // The record of a saga from 1970 may have been pruned, so its undo stays in doubt.
    let started_at = Some((UNIX_EPOCH + Duration::from_secs(1)).into());
    let old = |undo| v1::SagaDelivery { started_at, ..payment("old", undo) };
    assert_eq!(ended(&server, check(old(true))).await, no_record);
    assert_eq!(ended(&server, server.put_saga("void", "42", old(true))).await, State::Acked);

    assert_eq!(gateway.asked(), ["pay o-1", "void o-1", "void perhaps old"]);
    assert!(server.lock().received.values().all(|(request, _)| request.answers_checks));
    working.end().await;
}

/// Sends steps and undos in every order.
pub(crate) async fn keeps_the_contract(inbox: impl Inbox) {
    let (server, gateway) = (Server::start(LEASE).await, Gateway::default());
    let working = Working::start(&server, &gateway, inbox, false);

    // A repeat gets the first output, and the undo gets it too.
    for _ in 0..2 {
        let paid = server.put_saga("pay", "42", payment("o-1", false));
        assert_eq!(ended(&server, paid).await, State::Acked);
        assert_eq!(server.message(paid).output, "42");
    }
    for _ in 0..2 {
        let voided = server.put_saga("void", "42", payment("o-1", true));
        assert_eq!(ended(&server, voided).await, State::Acked);
    }
    assert_eq!((gateway.asked(), gateway.held()), (vec!["pay o-1".to_owned(), "void o-1".to_owned()], 0));

    // The undo comes first, and the late call is refused.
    let voided = server.put_saga("void", "42", payment("o-2", true));
    assert_eq!(ended(&server, voided).await, State::Acked);
    let late = server.put_saga("pay", "42", payment("o-2", false));
    assert_eq!(ended(&server, late).await, State::Dead("STEP_UNDONE".to_owned()));

    // What certainly had no effect needs no undo.
    let declined = server.put_saga("pay", "0", payment("o-3", false));
    assert_eq!(ended(&server, declined).await, State::Dead("DECLINED".to_owned()));
    let voided = server.put_saga("void", "0", payment("o-3", true));
    assert_eq!(ended(&server, voided).await, State::Acked);
    assert_eq!(gateway.asked()[2..], ["pay o-3"]);
    let worked = working.end().await;
    assert_eq!((worked.acked, worked.rejected, worked.lost), (6, 2, 0));
}

#[tokio::test]
async fn a_step_has_its_effect_once_and_never_after_its_undo() {
    keeps_the_contract(MemoryInbox::new()).await;
    let folder = tempfile::tempdir().expect("a folder");
    keeps_the_contract(FileInbox::open(folder.path().join("inbox")).expect("an inbox")).await;
}

#[tokio::test]
async fn the_undo_of_a_call_without_an_answer_asks_the_other_side() {
    let (server, gateway) = (Server::start(LEASE).await, Gateway::default());
    let working = Working::start(&server, &gateway, MemoryInbox::new(), true);
    let lost = server.put_saga("pay", "42", payment("lost-1", false));
    until("an attempt", || !server.verdicts().is_empty()).await;
    let voided = server.put_saga("void", "42", payment("lost-1", true));
    assert_eq!(ended(&server, voided).await, State::Acked);
    assert_eq!(ended(&server, lost).await, State::Dead("STEP_UNDONE".to_owned()));
    let asked = gateway.asked();
    assert!(asked.ends_with(&["ask lost-1".to_owned(), "void lost-1".to_owned()]), "{asked:?}");
    let epochs = gateway.0.lock().expect("the books").epochs.clone();
    assert!(epochs.is_sorted(), "an undo fences off its call: {epochs:?}");
    assert_eq!(gateway.held(), 0);
    working.end().await;
}

#[tokio::test]
async fn a_no_counts_only_when_the_call_cannot_take_effect_any_more() {
    let (server, gateway) = (Server::start(LEASE).await, Gateway::default());
    let working = Working::start(&server, &gateway, MemoryInbox::new(), true);
    server.put_saga("pay", "42", payment("slow-1", false));
    until("an attempt", || !server.verdicts().is_empty()).await;
    let begun = Instant::now();
    let voided = server.put_saga("void", "42", payment("slow-1", true));
    assert_eq!(ended(&server, voided).await, State::Acked);
    assert!(begun.elapsed() >= TIMEOUT, "it believed too early");
    assert!(server.verdicts().contains(&"retry CALL_OPEN".to_owned()), "{:?}", server.verdicts());
    assert_eq!(gateway.asked().last().map(String::as_str), Some("ask slow-1"), "there is nothing to void");
    working.end().await;
}

#[tokio::test]
async fn an_undo_from_a_migration_runs_once_without_a_record() {
    let (server, gateway) = (Server::start(LEASE).await, Gateway::default());
    let folder = tempfile::tempdir().expect("a folder");
    let inbox = FileInbox::open(folder.path().join("inbox")).expect("an inbox");
    let working = Working::start(&server, &gateway, inbox, false);
    gateway.hold("default|order|pay|do|o-1", 42);
    let outputs = BTreeMap::from([("pay".to_owned(), "42".into())]);
    let done = v1::SagaDelivery { new_undo: true, outputs, ..payment("o-1", true) };
    let unknown = v1::SagaDelivery { new_undo: true, step_unknown: true, ..payment("o-2", true) };
    for undo in [done.clone(), done, unknown.clone(), unknown] {
        assert_eq!(ended(&server, server.put_saga("void", "42", undo)).await, State::Acked);
    }
    let late = server.put_saga("pay", "42", payment("o-1", false));
    assert_eq!(ended(&server, late).await, State::Dead("STEP_UNDONE".to_owned()));
    assert_eq!(gateway.asked(), ["void o-1", "void perhaps o-2"]);
    assert_eq!(gateway.held(), 0);
    working.end().await;
}

/// Undoes a call that began, and did not end.
pub(crate) async fn waits_until_the_time_out_is_over(inbox: impl Inbox) {
    let (server, gateway) = (Server::start(LEASE).await, Gateway::default());
    let working = Working::start(&server, &gateway, inbox, false);
    let lost = server.put_saga("pay", "42", payment("lost-1", false));
    until("an attempt", || !server.verdicts().is_empty()).await;
    let begun = Instant::now();
    let voided = server.put_saga("void", "42", payment("lost-1", true));
    assert_eq!(ended(&server, voided).await, State::Acked);
    assert!(begun.elapsed() >= TIMEOUT, "the call could still take effect");
    assert_eq!(ended(&server, lost).await, State::Dead("STEP_UNDONE".to_owned()));
    let verdicts = server.verdicts();
    assert!(verdicts.contains(&"retry CALL_OPEN".to_owned()), "{verdicts:?}");
    assert_eq!(gateway.asked().last().map(String::as_str), Some("void perhaps lost-1"));
    assert_eq!(gateway.held(), 0);
    working.end().await;
}

#[tokio::test]
async fn without_an_answer_the_undo_waits_until_the_time_out_is_over() {
    waits_until_the_time_out_is_over(MemoryInbox::new()).await;
    let folder = tempfile::tempdir().expect("a folder");
    waits_until_the_time_out_is_over(FileInbox::open(folder.path().join("inbox")).expect("an inbox")).await;
}

#[tokio::test]
async fn a_message_that_fits_no_handler_is_refused_by_name() {
    let (server, gateway) = (Server::start(LEASE).await, Gateway::default());
    let working = Working::start(&server, &gateway, MemoryInbox::new(), false);
    server.fill(["42".to_owned()]);
    assert_eq!(ended(&server, 1).await, State::Dead("NO_SAGA".to_owned()));
    let wrong = server.put_saga("pay", "42", payment("o-1", true));
    assert_eq!(ended(&server, wrong).await, State::Dead("NO_HANDLER".to_owned()));
    let wrong = server.put_saga("pay", "no number", payment("o-1", false));
    assert_eq!(ended(&server, wrong).await, State::Dead("DECODE".to_owned()));
    assert!(gateway.asked().is_empty());
    working.end().await;
}

#[tokio::test]
async fn a_participant_without_steps_does_not_start() {
    let server = Server::start(LEASE).await;
    let none = Participant::new(&server.client(), MemoryInbox::new());
    assert!(matches!(none.run(async {}).await, Err(Error::Config { .. })));
    let typo = Participant::new(&server.client(), MemoryInbox::new())
        .step("pay", |_: u64, _: Call| async { Ok(()) })
        .ask("viod", |_: Call| async { Ok(true) });
    let error = typo.run(async {}).await.expect_err("no such undo");
    assert!(error.to_string().contains("viod"), "{error}");
}

#[tokio::test]
async fn the_lease_of_a_step_is_not_extended_once_its_saga_is_undone() {
    let server = Server::start(Duration::from_millis(600)).await;
    server.lock().cancelling = true;
    let endless = |_: u64, _: Call| async {
        std::future::pending::<()>().await;
        Ok(())
    };
    let participant = Participant::new(&server.client(), MemoryInbox::new()).step("pay", endless);
    let working = tokio::spawn(participant.run(std::future::pending()));
    let paid = server.put_saga("pay", "42", payment("o-1", false));
    until("the lease has ended", || server.message(paid).receive_count == 2).await;
    assert_eq!(server.extensions(), 1);
    working.abort();
}

#[tokio::test]
async fn another_step_ends_in_the_commit_of_the_ack() {
    let server = Server::start(LEASE).await;
    let mut details = ErrorDetails::new();
    let none = std::collections::HashMap::<String, String>::new();
    details.set_error_info("LEASED", "ticketrail", none);
    let leased = Status::with_error_details(Code::FailedPrecondition, "a courier is on the way", details);
    server.lock().refuse_commits = Some(leased);
    let ask_store = |_: u64, call: Call| async move {
        let pick_up = call.sagas().complete(&call.saga.id, "assign-courier").output("pick-up");
        Ok(Output::from("12 minutes").with(call.commit().saga(pick_up)))
    };
    let participant = Participant::new(&server.client(), MemoryInbox::new()).step("store", ask_store);
    let (stop, stopped) = oneshot::channel::<()>();
    let working = tokio::spawn(participant.run(async { drop(stopped.await) }));
    let asked = server.put_saga("store", "42", payment("o-1", false));
    until("a refusal", || server.verdicts().contains(&"retry LEASED".to_owned())).await;
    // The second attempt does not call the handler, and sends the same.
    server.lock().refuse_commits = None;
    assert_eq!(ended(&server, asked).await, State::Acked);
    assert_eq!(server.message(asked).output, "12 minutes");
    let commits = server.lock().commits.clone();
    let [v1::CommitRequest { saga, settle, .. }] = commits.as_slice() else { panic!("one commit: {commits:?}") };
    let completes = v1::CompleteStepRequest {
        saga: payment("o-1", false).saga,
        step: "assign-courier".into(),
        outcome: Some(v1::complete_step_request::Outcome::Output("pick-up".into())),
        ..Default::default()
    };
    assert_eq!(saga[0].change, Some(v1::saga_part::Change::Complete(completes)));
    assert_eq!((saga.len(), settle.len()), (1, 1));
    stop.send(()).expect("a participant");
    working.await.expect("joined").expect("worked");
}
