//! Actions: each asks on a page of its own, says what follows, and shows the command that does the same.

pub(crate) mod warnings;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::extract::{Form, Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, get};
use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::command_line::key_text;
use ticketrail_client::{Pause, When};

use crate::Console;
use crate::link;
use crate::look::{Look, Place};
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail::{self, WHY};

/// What a person can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verb {
    PauseQueue,
    ResumeQueue,
    CloseQueue,
    ReopenQueue,
    PurgeQueue,
    PauseKey,
    ResumeKey,
    /// Move dead letters back. It has a page of its own: `/dead-letters/redrive`.
    Redrive,
    /// Delete dead letters, on the same page.
    Discard,
    CancelRedrive,
    CancelMessage,
    DeliverNow,
    RetryStep,
    CompleteStep,
    FailStep,
    GiveUpStep,
    CancelSaga,
    /// Continue a saga that is stuck after a restore.
    ContinueSaga,
    /// Cancel a marked saga by force.
    UndoSaga,
    TriggerSchedule,
    PauseSchedule,
    ResumeSchedule,
    OpenBreaker,
    CloseBreaker,
    ReleaseSingleton,
    TransferLeader,
}

/// What an action is about.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Object {
    /// The queue, schedule, dependency, singleton or definition.
    pub(crate) name: String,
    /// The message, saga or member.
    pub(crate) id: String,
    /// The key in the queue. The empty key is one like any other.
    pub(crate) key: String,
    /// The step of the saga.
    pub(crate) step: String,
    /// Not empty: the undo of the step.
    pub(crate) undo: String,
    /// Not empty: the shadow with this id.
    pub(crate) shadow: String,
}

/// What a person has said.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Said {
    /// Why.
    pub(crate) reason: String,
    /// Who.
    pub(crate) author: String,
    /// For how many minutes; empty: until it is ended by hand.
    pub(crate) minutes: String,
    /// The output of a step, or the code of its failure.
    pub(crate) output: String,
}

/// What a page asks before it acts.
pub(crate) struct Question {
    /// What is to be done, as a question.
    title: String,
    /// What follows from it.
    pub(crate) follows: &'static str,
    /// What the button says.
    pub(crate) button: &'static str,
    /// Whether it cannot be taken back.
    pub(crate) is_final: bool,
    /// What the person is asked for.
    asks: &'static [Asks],
    /// The command that does the same.
    command: String,
    /// Its options that the form gives.
    options: &'static str,
    /// The page to return to.
    back: String,
    tab: Tab,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Asks {
    Reason,
    /// A reason that may be left out, for the audit log.
    Why,
    Author,
    Minutes,
    Output,
    Code,
}

impl Verb {
    /// What the next page says when it is done.
    pub(crate) fn done(self) -> &'static str {
        match self {
            Verb::PauseQueue => "The queue is paused. Producers can still send.",
            Verb::ResumeQueue => "The queue is resumed.",
            Verb::CloseQueue => "The queue refuses new messages. Existing messages are still delivered.",
            Verb::ReopenQueue => "The queue accepts messages again.",
            Verb::PurgeQueue => "The messages are deleted.",
            Verb::PauseKey => "The key is paused. Producers can still send.",
            Verb::ResumeKey => "The key is resumed.",
            Verb::Redrive => "The dead letters are being redriven.",
            Verb::Discard => "The dead letters are being deleted.",
            Verb::CancelRedrive => "The redrive is cancelled. Messages already moved are not moved back.",
            Verb::CancelMessage => "The message is cancelled.",
            Verb::DeliverNow => "The message can be delivered now.",
            Verb::RetryStep => "The step is being retried.",
            Verb::CompleteStep => "The step is done.",
            Verb::FailStep => "The step is marked as failed.",
            Verb::GiveUpStep => "The step is given up.",
            Verb::CancelSaga | Verb::UndoSaga => "The saga is cancelled, and its steps are undone.",
            Verb::ContinueSaga => "The saga continues, with a full new deadline.",
            Verb::TriggerSchedule => "A run has started.",
            Verb::PauseSchedule => "The schedule is paused.",
            Verb::ResumeSchedule => "The schedule is resumed.",
            Verb::OpenBreaker => "The circuit breaker is open. Its queues deliver nothing.",
            Verb::CloseBreaker => "The circuit breaker is closed. Its queues deliver again.",
            Verb::ReleaseSingleton => "The singleton is free for the next holder.",
            Verb::TransferLeader => "Leadership was transferred.",
        }
    }

    /// The name in addresses.
    pub(crate) fn path(self) -> &'static str {
        match self {
            Verb::PauseQueue => "pause-queue",
            Verb::ResumeQueue => "resume-queue",
            Verb::CloseQueue => "close-queue",
            Verb::ReopenQueue => "reopen-queue",
            Verb::PurgeQueue => "purge-queue",
            Verb::PauseKey => "pause-key",
            Verb::ResumeKey => "resume-key",
            Verb::Redrive => "redrive",
            Verb::Discard => "discard",
            Verb::CancelRedrive => "cancel-redrive",
            Verb::CancelMessage => "cancel-message",
            Verb::DeliverNow => "deliver-now",
            Verb::RetryStep => "retry-step",
            Verb::CompleteStep => "complete-step",
            Verb::FailStep => "fail-step",
            Verb::GiveUpStep => "give-up-step",
            Verb::CancelSaga => "cancel-saga",
            Verb::ContinueSaga => "continue-saga",
            Verb::UndoSaga => "undo-saga",
            Verb::TriggerSchedule => "trigger-schedule",
            Verb::PauseSchedule => "pause-schedule",
            Verb::ResumeSchedule => "resume-schedule",
            Verb::OpenBreaker => "open-breaker",
            Verb::CloseBreaker => "close-breaker",
            Verb::ReleaseSingleton => "release-singleton",
            Verb::TransferLeader => "transfer-leader",
        }
    }

    /// The address of `page`, which then says that this was done.
    pub(crate) fn did(self, page: &str) -> String {
        link::with(page, "done", self.path())
    }

    /// The address at which this is asked. `object` names what it is about, as the fields of [`Object`].
    pub(crate) fn url<'a>(self, look: &Look, object: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
        look.url(&format!("/do/{}", self.path()), object)
    }

    /// A link to the question.
    pub(crate) fn link<'a>(
        self,
        look: &Look,
        text: &str,
        object: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Markup {
        html! {
            a.button href=(self.url(look, object)) { (text) }
        }
    }

    pub(crate) fn question(self, look: &Look, object: &Object) -> Question {
        use Asks::{Author, Code, Minutes, Output, Reason, Why};
        let Object { name, id, key, step, .. } = object;
        let queue = look.queue(name);
        let dead = look.url("/dead-letters", [("queue", name.as_str())]);
        let saga = look.url("/saga", [("definition", name.as_str()), ("id", id), ("shadow", &object.shadow)]);
        let schedule = look.url("/schedule", [("name", name.as_str())]);
        let dependency = look.url("/dependency", [("name", name.as_str())]);
        // `rail saga retry` finds out by itself whether the step or its undo is stuck.
        let has_undo = !object.undo.is_empty() && self != Verb::RetryStep;
        let flags = [("--undo", has_undo), ("--shadow", !object.shadow.is_empty())];
        let flags: Vec<&str> = flags.into_iter().filter(|(_, is_given)| *is_given).map(|(flag, _)| flag).collect();
        type Command<'a> = (&'a str, &'a [&'a str], &'static str);
        let ask =
            |title: String, follows, button, asks, (verb, names, options): Command<'_>, back: &str, tab| Question {
                title,
                follows,
                button,
                is_final: false,
                asks,
                command: rail::command(look, verb, names, &[&flags[..], &[options]].concat().join(" ")),
                options,
                back: back.to_owned(),
                tab,
            };
        let undo = if object.undo.is_empty() { "" } else { "the undo of " };
        match self {
            Verb::PauseQueue => ask(
                format!("Pause {name}?"),
                "Delivery stops until it is resumed. Producers can still send, and work in progress continues.",
                "Pause the queue",
                &[Reason, Author, Minutes],
                ("queue pause", &[name], WHY),
                &queue,
                Tab::Queues,
            ),
            Verb::ResumeQueue => ask(
                format!("Resume {name}?"),
                "Delivery resumes immediately.",
                "Resume the queue",
                &[Why],
                ("queue resume", &[name], WHY),
                &queue,
                Tab::Queues,
            ),
            Verb::CloseQueue => ask(
                format!("Close {name}?"),
                "Producers are refused until it is reopened. Existing messages are still delivered.",
                "Close the queue",
                &[Why],
                ("queue close", &[name], WHY),
                &queue,
                Tab::Queues,
            ),
            Verb::ReopenQueue => ask(
                format!("Reopen {name}?"),
                "Producers can send again.",
                "Reopen the queue",
                &[Why],
                ("queue reopen", &[name], WHY),
                &queue,
                Tab::Queues,
            ),
            Verb::PurgeQueue => Question {
                is_final: true,
                ..ask(
                    format!("Delete all messages of {name}?"),
                    "All messages that are not leased are permanently deleted. This cannot be undone.",
                    "Delete the messages",
                    &[Why],
                    ("queue purge", &[name], WHY),
                    &queue,
                    Tab::Queues,
                )
            },
            Verb::PauseKey => ask(
                format!("Pause the key {} of {name}?", key_text(key)),
                "Its messages are not delivered until it is resumed. Producers can still send, work in progress continues, and \
                 other keys keep their turns.",
                "Pause the key",
                &[Reason],
                ("queue key pause", &[name, key], WHY),
                &queue,
                Tab::Queues,
            ),
            Verb::ResumeKey => ask(
                format!("Resume the key {} of {name}?", key_text(key)),
                "Its messages are delivered again, within its limits.",
                "Resume the key",
                &[Why],
                ("queue key resume", &[name, key], WHY),
                &queue,
                Tab::Queues,
            ),
            Verb::Redrive | Verb::Discard => ask(
                format!("Redrive the dead letters of {name}?"),
                "The next page counts them first.",
                "Continue",
                &[],
                ("dlq redrive", &[name], ""),
                &dead,
                Tab::DeadLetters,
            ),
            Verb::CancelRedrive => ask(
                format!("Cancel the redrive of {name}?"),
                "The redrive stops. Messages already moved are not moved back.",
                "Cancel the redrive",
                &[Why],
                ("dlq cancel", &[name], WHY),
                &dead,
                Tab::DeadLetters,
            ),
            Verb::CancelMessage => Question {
                is_final: true,
                ..ask(
                    format!("Cancel message {id}?"),
                    "The message is permanently deleted. This is refused if it is leased or belongs to a saga.",
                    "Cancel the message",
                    &[],
                    ("msg cancel", &[id], ""),
                    &queue,
                    Tab::Queues,
                )
            },
            Verb::DeliverNow => ask(
                format!("Deliver message {id} now?"),
                "Its delay is skipped. It still waits for any earlier messages in its group.",
                "Deliver it now",
                &[],
                ("msg reschedule", &[id], "--now"),
                &look.message(id),
                Tab::Queues,
            ),
            Verb::RetryStep => ask(
                format!("Retry {undo}{step}?"),
                "Its message is sent again immediately, with the same idempotency key, so that the receiver can recognise a duplicate.",
                "Retry",
                &[Reason],
                ("saga retry", &[name, id, step], WHY),
                &saga,
                Tab::Sagas,
            ),
            Verb::CompleteStep => ask(
                format!("Mark {undo}{step} as done?"),
                "The saga continues as if a worker had done it. Use this if the work was done manually, or to send the signal \
                 that the saga is waiting for.",
                "Mark as done",
                &[Reason, Output],
                ("saga complete", &[name, id, step], WHY),
                &saga,
                Tab::Sagas,
            ),
            Verb::FailStep => Question {
                is_final: true,
                ..ask(
                    format!("Mark {undo}{step} as failed?"),
                    "A step before the point of no return fails, and the saga is undone. A step after it, or an undo, gets \
                     stuck; if it is stuck already, it is given up. If that is the point of no return, the saga is undone, but \
                     this step is not: make sure that it had no effect.",
                    "Mark as failed",
                    &[Reason, Code],
                    ("saga complete", &[name, id, step], "--fail CODE --reason WHY"),
                    &saga,
                    Tab::Sagas,
                )
            },
            Verb::GiveUpStep => Question {
                is_final: true,
                ..ask(
                    format!("Give up {undo}{step}?"),
                    "The saga continues without it, although its work is not done. If it is the point of no return, the saga is \
                     undone instead: make sure that it had no effect.",
                    "Give up",
                    &[Reason],
                    ("saga complete", &[name, id, step], "--give-up --reason WHY"),
                    &saga,
                    Tab::Sagas,
                )
            },
            Verb::CancelSaga => Question {
                is_final: true,
                ..ask(
                    format!("Cancel {name} {id}?"),
                    "What it has done so far is undone. This is refused once the point of no return has begun.",
                    "Cancel the saga",
                    &[Reason],
                    ("saga cancel", &[name, id], WHY),
                    &saga,
                    Tab::Sagas,
                )
            },
            Verb::ContinueSaga => ask(
                format!("Continue {name} {id}?"),
                "Its stuck steps start again with the same idempotency keys, and it gets a full new deadline. Make sure that it was \
                 not undone or cancelled after the restored moment.",
                "Continue the saga",
                &[Reason],
                ("saga retry", &[name, id, step], WHY),
                &saga,
                Tab::Sagas,
            ),
            Verb::UndoSaga => Question {
                is_final: true,
                ..ask(
                    format!("Undo {name} {id}?"),
                    "Only the steps that it has reached are undone. Make sure that it did not pass its point of no return after the \
                     restored moment, and first complete each later step that the lost cluster has done.",
                    "Undo the saga",
                    &[Reason],
                    ("saga cancel", &[name, id], "--force --reason WHY"),
                    &saga,
                    Tab::Sagas,
                )
            },
            Verb::TriggerSchedule => ask(
                format!("Run {name} now?"),
                "One run starts immediately, in addition to the scheduled ones.",
                "Run it now",
                &[Why],
                ("schedule trigger", &[name], WHY),
                &schedule,
                Tab::Schedules,
            ),
            Verb::PauseSchedule => ask(
                format!("Pause {name}?"),
                "Runs that fall within the pause are skipped, and do not run later.",
                "Pause the schedule",
                &[Reason, Author, Minutes],
                ("schedule pause", &[name], WHY),
                &schedule,
                Tab::Schedules,
            ),
            Verb::ResumeSchedule => ask(
                format!("Resume {name}?"),
                "It runs again at its next scheduled time.",
                "Resume the schedule",
                &[Why],
                ("schedule resume", &[name], WHY),
                &schedule,
                Tab::Schedules,
            ),
            Verb::OpenBreaker => ask(
                format!("Open the circuit breaker of {name}?"),
                "The queues that depend on it deliver nothing, not even a probe, until you close it. Their messages wait, \
                 and no attempt is counted.",
                "Open the circuit breaker",
                &[Reason, Author],
                ("dependency open", &[name], WHY),
                &dependency,
                Tab::Dependencies,
            ),
            Verb::CloseBreaker => ask(
                format!("Close the circuit breaker of {name}?"),
                "Its queues resume delivery immediately, within their limits. If it is still down, the breaker reopens automatically.",
                "Close the circuit breaker",
                &[Reason, Author],
                ("dependency close", &[name], WHY),
                &dependency,
                Tab::Dependencies,
            ),
            Verb::ReleaseSingleton => ask(
                format!("Release {name} from its holder?"),
                "Another machine can acquire it immediately. The server refuses anything that the old holder still sends under its \
                 fence.",
                "Release it",
                &[Reason],
                ("singleton release", &[name], WHY),
                &look.url("/singletons", []),
                Tab::Singletons,
            ),
            Verb::TransferLeader => ask(
                if name.is_empty() {
                    "Transfer leadership to another node?".to_owned()
                } else {
                    format!("Make {name} the leader?")
                },
                "Calls wait briefly, and nothing is lost.",
                "Transfer leadership",
                &[Why],
                ("cluster transfer-leader", &[id.as_str()][..usize::from(!id.is_empty())], WHY),
                &look.url("/cluster", []),
                Tab::Cluster,
            ),
        }
    }

    /// Does it, in the words of the person.
    pub(crate) async fn run(self, look: &Look, object: &Object, said: Said) -> Result<(), Problem> {
        let client = look.changer().because(&said.reason);
        let (admin, Object { name, id, key, step, .. }) = (client.admin(), object);
        let Said { reason, author, minutes, output } = said;
        let author = self::author(look, &author).to_owned();
        let saga = || if object.shadow.is_empty() { client.saga(name) } else { client.saga(name).shadow() };
        match self {
            Verb::PauseQueue => {
                admin.pause_queue(name, Pause { reason, author, until: until(look.now, &minutes)? }).await?;
            }
            Verb::ResumeQueue => admin.resume_queue(name).await?,
            Verb::CloseQueue => admin.close_queue(name).await?,
            Verb::ReopenQueue => admin.reopen_queue(name).await?,
            Verb::PurgeQueue => drop(admin.purge_queue(name).await?),
            Verb::PauseKey => admin.pause_key(name, key).await?,
            Verb::ResumeKey => admin.resume_key(name, key).await?,
            Verb::Redrive | Verb::Discard => {
                return Err(Problem::Asked(
                    "expected this to come from the page that counts dead letters first".to_owned(),
                ));
            }
            Verb::CancelRedrive => drop(client.dead_letters(name).cancel().await?),
            Verb::CancelMessage => drop(client.cancel(id).await?),
            Verb::DeliverNow => drop(client.reschedule(id, When::Now).await?),
            Verb::RetryStep | Verb::ContinueSaga => drop(saga().retry(id, step, reason).await?),
            Verb::CompleteStep | Verb::FailStep => {
                let mut call = saga().complete(id, step).reason(&reason);
                call = if self == Verb::CompleteStep { call.output(output) } else { call.failure(output, reason) };
                if !object.undo.is_empty() {
                    call = call.undo();
                }
                call.await?;
            }
            Verb::GiveUpStep => {
                let call = saga().give_up(id, step, reason);
                let call = if object.undo.is_empty() { call } else { call.undo() };
                call.await?;
            }
            Verb::CancelSaga => {
                if saga().cancel(id, reason).await?.phase == ticketrail_client::saga::Phase::Running {
                    return Err(Problem::Asked(
                        "expected to undo the saga, but a restore has marked it, so it is now stuck; decide on its page".to_owned(),
                    ));
                }
            }
            Verb::UndoSaga => drop(saga().cancel(id, reason).force().await?),
            Verb::TriggerSchedule => drop(client.schedule(name).trigger().await?),
            Verb::PauseSchedule => {
                client.schedule(name).pause(Pause { reason, author, until: until(look.now, &minutes)? }).await?;
            }
            Verb::ResumeSchedule => client.schedule(name).resume().await?,
            Verb::OpenBreaker => client.dependency(name).open(&reason, &author).await?,
            Verb::CloseBreaker => client.dependency(name).close(&reason, &author).await?,
            Verb::ReleaseSingleton => client.singleton(name).release(reason).await?,
            Verb::TransferLeader => drop(admin.transfer_leader(id.parse().ok()).await?),
        }
        Ok(())
    }
}

/// The end of a pause that takes this many minutes. Empty: none.
fn until(now: SystemTime, minutes: &str) -> Result<Option<SystemTime>, Problem> {
    if minutes.is_empty() {
        return Ok(None);
    }
    let expected = || Problem::Asked(format!("expected a number of minutes, at most a year, but got {minutes}"));
    let minutes = minutes.parse::<u64>().ok().filter(|minutes| *minutes <= 366 * 24 * 60).ok_or_else(expected)?;
    Ok(Some(now + Duration::from_secs(minutes * 60)))
}

/// A field for a reason.
pub(crate) fn reason_field(value: &str, is_required: bool) -> Markup {
    html! {
        label {
            span {
                "Reason"
                @if !is_required {
                    small { " (optional)" }
                }
            }
            input
                name="reason"
                value=(value)
                maxlength="512"
                required[is_required]
                autocomplete="off"
                placeholder="INC-42: the gateway is down"
                data-option="reason"
                data-word="WHY";
        }
    }
}

/// Who is named as the author of a change. `typed` is the content of the field for it.
pub(crate) fn author<'a>(look: &'a Look, typed: &'a str) -> &'a str {
    look.author().unwrap_or(if typed.is_empty() { "console" } else { typed })
}

/// A field for the name of the person, unless that is known.
pub(crate) fn author_field(look: &Look, value: &str) -> Markup {
    if look.author().is_some() {
        return html! {};
    }
    html! {
        label {
            span {
                "Your name"
                small { " (optional, shown with the reason)" }
            }
            input name="author" value=(value) maxlength="512" autocomplete="name";
        }
    }
}

impl Question {
    fn page(&self, look: &Look, said: &Said, notice: &Markup) -> Page {
        let field = |asks: Asks| match asks {
            Asks::Reason => reason_field(&said.reason, true),
            Asks::Why => reason_field(&said.reason, false),
            Asks::Author => author_field(look, &said.author),
            Asks::Minutes => html! {
                label {
                    "Duration"
                    select name="minutes" data-option="for" data-unit="m" {
                        @for (minutes, text) in [
                            ("", "until I resume it"),
                            ("15", "15 minutes"),
                            ("60", "1 hour"),
                            ("240", "4 hours"),
                            ("1440", "1 day")
                        ] {
                            option value=(minutes) selected[said.minutes == minutes] { (text) }
                        }
                    }
                }
            },
            Asks::Output => html! {
                label {
                    span {
                        "Result"
                        small { " (optional, for the steps after it)" }
                    }
                    textarea name="output" rows="3" maxlength="65536" data-option="result" { (said.output) }
                }
            },
            Asks::Code => html! {
                label {
                    "Failure code"
                    input
                        name="output"
                        value=(said.output)
                        required
                        maxlength="256"
                        autocomplete="off"
                        placeholder="CLOSED"
                        data-option="fail"
                        data-word="CODE";
                }
            },
        };
        let head = html! {
            (notice)
            form.question method="post" {
                p { (self.follows) }
                @for asks in self.asks { (field(*asks)) }
                div.buttons {
                    button.danger[self.is_final].primary[!self.is_final] { (self.button) }
                    a.button href=(self.back) { "Back" }
                }
            }
            (rail::shown(&self.command, self.options))
        };
        Page { title: self.title.clone(), tab: self.tab, head, ..Page::default() }
    }
}

fn place(uri: &Uri) -> (Place, Object) {
    let object = Query::<Object>::try_from_uri(uri).map(|Query(object)| object).unwrap_or_default();
    (Query::<Place>::try_from_uri(uri).map(|Query(place)| place).unwrap_or_default(), object)
}

/// The route of all actions: a page that asks, and the form on it.
pub(crate) fn acts() -> MethodRouter<Arc<Console>> {
    get(async |State(console): State<Arc<Console>>, Path(verb): Path<Verb>, uri: Uri| {
        let (place, object) = place(&uri);
        let look = Look::new(&console, &place, false);
        let warnings = warnings::before(&look, verb, &object).await;
        look.answer(StatusCode::OK, &verb.question(&look, &object).page(&look, &Said::default(), &warnings), None, "")
            .await
    })
    .post(
        async |State(console): State<Arc<Console>>,
               Path(verb): Path<Verb>,
               uri: Uri,
               Form(said): Form<Said>|
               -> Response {
            let (place, object) = place(&uri);
            let look = Look::new(&console, &place, false);
            let question = verb.question(&look, &object);
            let is_silent = question.asks.contains(&Asks::Reason) && said.reason.trim().is_empty();
            let done = if is_silent { Err(Problem::no_reason()) } else { verb.run(&look, &object, said.clone()).await };
            match done {
                Ok(()) => Redirect::to(&verb.did(&question.back)).into_response(),
                Err(problem) => {
                    let warnings = if is_silent {
                        warnings::before(&look, verb, &object).await
                    } else {
                        html! {}
                    };
                    let notices = html! { (problem.shown(&look)) (warnings) };
                    look.answer(problem.status(), &question.page(&look, &said, &notices), None, "").await
                }
            }
        },
    )
}
