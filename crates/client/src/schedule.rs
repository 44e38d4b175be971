//! Schedules: messages, events or sagas, again and again at planned times.

mod info;
mod target;

use std::future::IntoFuture;
use std::time::{Duration, SystemTime};

use ticketrail_proto::methods::schedule_service;
use ticketrail_proto::v1;
use ticketrail_proto::v1::schedule_settings::Target;

pub use self::info::{RunOutcome, ScheduleInfo, ScheduleRun};
pub use self::target::{ScheduleTarget, ScheduledSaga};
use crate::call::Attempt;
use crate::message::NewMessage;
use crate::queue::Calling;
use crate::saga::SagaKey;
use crate::topic::NewEvent;
use crate::{Client, Error, Pause, wire};

/// One schedule of one namespace. It is cheap to clone.
///
/// ```no_run
/// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
/// let nightly = client.schedule("nightly-report");
/// let put = nightly.put("30 2 * * MON-FRI").time_zone("Europe/Berlin").enqueue("reports", "daily").await?;
/// println!("runs next at {:?}", put.next_runs[0]);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Schedule {
    client: Client,
    name: String,
}

/// A change of one schedule. All these changes have the same form.
macro_rules! change {
    ($self:ident, $request:ident { $($field:ident: $value:expr),* }, $method:ident, $read:expr) => {{
        let make = |attempt: Attempt| v1::$request {
            request_id: Some(attempt.id),
            namespace: $self.client.namespace().to_owned(),
            schedule: $self.name.clone(),
            $($field: $value,)*
        };
        $self.client.changing().change(Duration::ZERO, make, schedule_service::$method, |answer| Ok(Ok($read(answer)))).await
    }};
}

impl Schedule {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { client, name }
    }

    /// The schedule's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates the schedule, or replaces all its settings. Say what a run does, set the options, then await it.
    ///
    /// `expression` is a cron expression with 5 fields, or 6 with the second first; `@hourly`, `@daily`, `@weekly`,
    /// `@monthly` or `@yearly`; or `@every` with a duration, such as `@every 90s`.
    pub fn put(&self, expression: impl Into<String>) -> PutSchedule {
        let settings = v1::ScheduleSettings { expression: expression.into(), ..Default::default() };
        PutSchedule { schedule: self.clone(), settings, checked: Ok(()) }
    }

    /// Shows the schedule with its last runs, and up to `next_runs` of its next ones: 1 to 100.
    ///
    /// # Errors
    /// [`Reason::ScheduleNotFound`](crate::Reason::ScheduleNotFound); otherwise as for every read.
    pub async fn get(&self, next_runs: u32) -> Result<ScheduleInfo, Error> {
        let make = || v1::GetScheduleRequest {
            namespace: self.client.namespace().to_owned(),
            schedule: self.name.clone(),
            next_runs,
            stale_ok: false,
        };
        match self.client.reading().read(make, schedule_service::GET_SCHEDULE).await?.schedule {
            Some(info) => Ok(ScheduleInfo::from_wire(info)),
            None => Err(Error::Protocol { expected: "a schedule", found: "none".to_owned() }),
        }
    }

    /// Starts no more runs by itself. What is planned during the pause is left out.
    ///
    /// # Errors
    /// [`Reason::ScheduleNotFound`](crate::Reason::ScheduleNotFound); otherwise as for every change.
    pub async fn pause(&self, pause: Pause) -> Result<(), Error> {
        let pause = v1::Pause { reason: pause.reason, author: pause.author, until: pause.until.map(Into::into) };
        change!(self, PauseScheduleRequest { pause: Some(pause.clone()) }, PAUSE_SCHEDULE, |_| ())
    }

    /// Ends a pause.
    ///
    /// # Errors
    /// As for [`Schedule::pause`].
    pub async fn resume(&self) -> Result<(), Error> {
        change!(self, ResumeScheduleRequest {}, RESUME_SCHEDULE, |_| ())
    }

    /// Starts a run now, beside the planned ones, also if the schedule is paused.
    ///
    /// # Errors
    /// [`Reason::RunUnfinished`](crate::Reason::RunUnfinished) if the last run is unfinished and the schedule allows no
    /// other one beside it; otherwise as for [`Schedule::pause`].
    pub async fn trigger(&self) -> Result<Triggered, Error> {
        change!(self, TriggerScheduleRequest {}, TRIGGER_SCHEDULE, |run: v1::TriggerScheduleResponse| Triggered {
            message_id: wire::maybe_text(run.message_id),
            event_id: wire::maybe_text(run.event_id),
            saga: run.saga.map(|saga| SagaKey::from_wire(Some(saga))),
            planned_at: wire::some_time(run.planned_at),
        })
    }

    /// Deletes the schedule. What its runs have started goes on.
    ///
    /// # Errors
    /// As for [`Schedule::pause`].
    pub async fn delete(&self) -> Result<(), Error> {
        change!(self, DeleteScheduleRequest {}, DELETE_SCHEDULE, |_| ())
    }
}

impl Client {
    /// Returns a schedule of the client's namespace. Names are as those of queues. This sends nothing.
    pub fn schedule(&self, name: impl Into<String>) -> Schedule {
        Schedule::new(self.clone(), name.into())
    }

    /// Lists all schedules of the namespace, by name, each with its next run. It reads page by page.
    ///
    /// # Errors
    /// As for every read.
    pub async fn schedules(&self) -> Result<Vec<ScheduleInfo>, Error> {
        let mut schedules = Vec::new();
        let mut page_token = String::new();
        loop {
            let make = || v1::ListSchedulesRequest {
                namespace: self.namespace().to_owned(),
                page_size: 1_000,
                page_token: page_token.clone(),
                stale_ok: false,
            };
            let page = self.reading().read(make, schedule_service::LIST_SCHEDULES).await?;
            schedules.extend(page.schedules.into_iter().map(ScheduleInfo::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(schedules);
            }
            page_token = page.next_page_token;
        }
    }

    /// Shows the next times of an expression, 1 to 100 of them, without storing it. `time_zone`: an IANA name such as
    /// `Europe/Berlin`.
    ///
    /// # Errors
    /// [`Reason::Invalid`](crate::Reason::Invalid) if the expression or the time zone is wrong; otherwise as for every
    /// read.
    pub async fn preview_schedule(
        &self,
        expression: &str,
        time_zone: &str,
        next_runs: u32,
    ) -> Result<Vec<SystemTime>, Error> {
        let make = || v1::PreviewScheduleRequest {
            expression: expression.to_owned(),
            time_zone: time_zone.to_owned(),
            next_runs,
        };
        Ok(times(self.reading().read(make, schedule_service::PREVIEW_SCHEDULE).await?.next_runs))
    }
}

fn times(times: Vec<prost_types::Timestamp>) -> Vec<SystemTime> {
    times.into_iter().map(wire::time).collect()
}

/// A schedule to store; await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is stored until it is awaited"]
pub struct PutSchedule {
    schedule: Schedule,
    settings: v1::ScheduleSettings,
    /// Whether its message or event can be sent.
    checked: Result<(), Error>,
}

impl PutSchedule {
    /// Its request in a [`Plan`](crate::Plan).
    pub(crate) fn into_planned(self) -> v1::PutScheduleRequest {
        v1::PutScheduleRequest { schedule: self.schedule.name, settings: Some(self.settings), ..Default::default() }
    }

    fn target(mut self, target: Target) -> Self {
        self.settings.target = Some(target);
        self
    }

    /// Each run enqueues this message, of at most 64 KiB. It must have no delay, dedup id or time at which it expires.
    pub fn enqueue(mut self, queue: impl Into<String>, message: impl Into<NewMessage>) -> Self {
        let message: NewMessage = message.into();
        self.checked = message.check();
        self.target(Target::Enqueue(v1::Enqueue { queue: queue.into(), message: Some(message.into_proto()) }))
    }

    /// Each run publishes this event, of at most 64 KiB, to a topic that exists. It must have no event id and no version: its
    /// id is made of the schedule's name and the planned time, such as `hourly-prices@2026-12-17T02:00:00Z`.
    pub fn publish(mut self, topic: impl Into<String>, event: impl Into<NewEvent>) -> Self {
        let event: NewEvent = event.into();
        self.checked = event.check();
        self.target(Target::Publish(v1::Publish { topic: topic.into(), event: Some(event.into_proto()) }))
    }

    /// Each run starts this saga.
    ///
    /// ```no_run
    /// # use ticketrail_client::ScheduledSaga;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let count = ScheduledSaga::json("count-stock", &["espresso", "flat white"])?;
    /// client.schedule("stock").put("0 4 * * SUN").start_saga(count).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn start_saga(self, saga: ScheduledSaga) -> Self {
        self.target(Target::Saga(saga.into_wire()))
    }

    /// The time zone of a cron expression: an IANA name such as `Europe/Berlin`. Default `UTC`.
    pub fn time_zone(mut self, time_zone: impl Into<String>) -> Self {
        self.settings.time_zone = time_zone.into();
        self
    }

    /// What happens if the last run is unfinished. Default [`Overlap::Forbid`]. Events know only [`Overlap::Allow`], which is
    /// their default; sagas do not know [`Overlap::Replace`].
    pub fn overlap(mut self, overlap: Overlap) -> Self {
        self.settings.overlap = overlap.to_wire().into();
        self
    }

    /// How many missed runs start late after an outage, the latest ones: 0 to 100; more than 1 only with
    /// [`Overlap::Allow`]. Default 1.
    pub fn catch_up(mut self, runs: u32) -> Self {
        self.settings.catch_up = Some(runs);
        self
    }

    /// No run is planned before this time. Default: now.
    pub fn start(mut self, at: SystemTime) -> Self {
        self.settings.start = Some(at.into());
        self
    }

    /// No run is planned at or after this time. Default: it goes on for ever.
    pub fn end(mut self, at: SystemTime) -> Self {
        self.settings.end = Some(at.into());
        self
    }
}

impl IntoFuture for PutSchedule {
    type Output = Result<SchedulePut, Error>;
    type IntoFuture = Calling<SchedulePut>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { schedule, settings, checked } = self;
            checked?;
            change!(
                schedule,
                PutScheduleRequest { settings: Some(settings.clone()) },
                PUT_SCHEDULE,
                |put: v1::PutScheduleResponse| SchedulePut { created: put.created, next_runs: times(put.next_runs) }
            )
        })
    }
}

/// A schedule was stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchedulePut {
    /// Whether it was created.
    pub created: bool,
    /// Its next planned times, at most 5.
    pub next_runs: Vec<SystemTime>,
}

/// A run that was started by hand.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Triggered {
    /// The id of its message. `None`: it has enqueued none.
    pub message_id: Option<String>,
    /// The id of its event. `None`: it has published none.
    pub event_id: Option<String>,
    /// Its saga. `None`: it has started none.
    pub saga: Option<SagaKey>,
    /// Its planned time, which no other run of the schedule has.
    pub planned_at: SystemTime,
}

/// What happens if the last run is unfinished when the next one is due. A run is unfinished until its message is acked,
/// deleted or dead-lettered, or until its saga has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Overlap {
    /// The new run is skipped.
    #[default]
    Forbid,
    /// The new run starts beside it.
    Allow,
    /// The last run's message is cancelled if no worker has it; otherwise the new run is skipped.
    Replace,
    /// A choice that this version does not know.
    Other,
}

impl Overlap {
    /// The choice's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Overlap::Forbid => "forbid",
            Overlap::Allow => "allow",
            Overlap::Replace => "replace",
            Overlap::Other => "other",
        }
    }

    fn to_wire(self) -> v1::Overlap {
        match self {
            Overlap::Forbid => v1::Overlap::Forbid,
            Overlap::Allow => v1::Overlap::Allow,
            Overlap::Replace => v1::Overlap::Replace,
            Overlap::Other => v1::Overlap::Unspecified,
        }
    }

    fn from_wire(overlap: v1::Overlap) -> Self {
        match overlap {
            v1::Overlap::Unspecified => Overlap::Other,
            v1::Overlap::Forbid => Overlap::Forbid,
            v1::Overlap::Allow => Overlap::Allow,
            v1::Overlap::Replace => Overlap::Replace,
        }
    }
}
