//! `rail work`: runs a command for each message, or posts it to a web service.
//!
//! - `metadata`: what both learn of a message;
//! - `exec`, with its `environment`; `post`, with its `request_headers` and its `endpoint`.

mod endpoint;
mod environment;
mod exec;
mod metadata;
mod post;
mod request_headers;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use ticketrail_client::{Client, Output, Reason, Task, TaskContext, TaskError, Worked};
use tokio::sync::Mutex;

use self::endpoint::{Endpoint, EndpointArgs};
use self::exec::{Exec, STOPPED, named_exit};
use self::post::Statuses;
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};
use crate::parse;
use crate::process_group::{Children, Signals, Witness};

/// The most that the text of a failure may have, in bytes. The server takes no more.
const TEXT: usize = 512;
/// The most that an output may have, in bytes. The server takes no more.
const OUTPUT: usize = 64 << 10;
/// How long a message is kept from other workers while processes that have had SIGKILL are still there.
const UNKILLABLE: Duration = Duration::from_secs(60);
/// The default time limit of a request, as in Google Cloud Tasks.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// Signals that come within this time of the first are the same request: wrappers send one to the process and one to its group.
const ECHO: Duration = Duration::from_millis(100);

const HELP: &str = "\
The message's body is the command's stdin. Its environment has RAIL_MESSAGE_ID, RAIL_QUEUE, RAIL_RECEIVE_COUNT, \
RAIL_FAILURES, RAIL_GROUP, RAIL_PRIORITY, RAIL_TYPE, RAIL_CONTENT_TYPE, RAIL_CORRELATION_ID, RAIL_REPLY_TO, and each header \
and tag as RAIL_HEADER_<NAME> and RAIL_TAG_<KEY>, in capitals, with _ for anything but letters and digits. A value that no \
variable can hold is named on stderr, and is in the JSON file that RAIL_OMITTED_FILE names. RAIL_REPLAYED is `true` \
for a replayed event, and otherwise not set.

A step of a saga: the body is the saga's input, or the item. RAIL_SAGA is the definition, RAIL_SAGA_ID the id, RAIL_SAGA_STEP the step, and \
RAIL_SAGA_UNDO is `true` if the step is to be undone, else `false`. RAIL_IDEMPOTENCY_KEY is the same for each attempt; \
RAIL_FORWARD_KEY is that of the step even when it is undone. RAIL_OUTPUT_<STEP> has the output of each earlier step, and with an \
undo that of the step itself. What the command writes to stdout is the output of the step, up to 64 KiB, without trailing \
newlines; more is a failure.

Exit codes of the command:
  0         done: the message is acked
  65        permanent failure: it is dead-lettered at once; in a dead-letter queue it stays, and waits for the longest backoff;
            a step of a saga has failed
  69        a dependency of the queue is unavailable: the message is held for up to a minute, no failure is counted, and \
            enough of these open the dependency's circuit breaker
  others    a failure: it is retried after the queue's backoff, and dead-lettered once its attempts are exhausted
A failure has the code EXIT_<N>, or SIGNAL_<N> if a signal ended the command. Name those that matter, as with \
--code 7=GATEWAY_503: `rail dlq causes` counts dead letters by code.
The tail of the command's stderr is kept with the failure. Its lease is extended for as long as it runs. If that \
fails, the command is ended, because another worker may get the message. If the saga of a step is cancelled, the command has \
the rest of its lease, and a minute at most.

However a command ends, its whole process group gets SIGTERM, then SIGKILL after --grace, and is gone before the message is \
settled. That includes what it leaves in the background, and the commands of a worker that is killed.

With --url, the message's body is the body of a POST. The rest is in headers, percent-encoded and named like the variables: \
Rail-Message-Id, Rail-Header-<Name> and so on; and in Content-Type and Idempotency-Key. Answers of the service:
  2xx       done: the message is acked, with the body as its output
  429, 503  unavailable, as with exit code 69, and for as long as Retry-After says; so is a service that accepts no connection
  400, 422  permanent failure, as with exit code 65
  others    a failure with the code HTTP_<N>; redirects are not followed
If a limit on leases counts the message, its request stays open past --time-limit, and keeps its lease until the service answers, \
closes the connection or is gone.

SIGTERM, SIGINT, SIGQUIT or SIGHUP: no new work is started, and running work has the --drain time to finish, or until a \
second signal; then it is terminated, and its messages are released. So is the message of a command that a service manager has \
signalled, whatever its exit code.";

/// The arguments of `rail work`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct WorkArgs {
    #[command(flatten)]
    connection: Connection,
    /// The queue, or up to 16 queues; undos and later steps of sagas come first, then the messages of earlier queues
    #[arg(required = true, num_args = 1..=16, value_name = "QUEUE")]
    queues: Vec<String>,
    /// The command for each message, run with `sh -c`
    #[arg(long, required_unless_present = "url", value_name = "CMD")]
    exec: Option<String>,
    /// The maximum number of concurrent commands or requests
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1_000), value_name = "N")]
    concurrency: u16,
    /// The lease, 1s to 12h; it is extended while the command runs [default: the queue's lease]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    lease: Option<Duration>,
    /// Terminate a command or a request that takes longer; if the queue names a dependency, this counts as exit code 69, else as
    /// a failure [default: 10m with --url, else none]
    #[arg(long = "time-limit", value_parser = TimeLimit::parse, value_name = "DURATION")]
    time_limit: Option<TimeLimit>,
    /// Map an exit code of the command to a failure code; repeatable
    #[arg(long = "code", value_parser = named_exit, conflicts_with = "url", value_name = "EXIT=CODE")]
    codes: Vec<(i32, String)>,
    /// This exit code, or with --url this status, is a permanent failure that asserts that no attempt of the saga step had an
    /// effect; repeatable
    #[arg(long, value_name = "N")]
    no_effect: Vec<u16>,
    /// How long running commands may continue after the worker is asked to stop
    #[arg(long, value_parser = parse::duration, default_value = "20s", value_name = "DURATION")]
    drain: Duration,
    /// The grace period between SIGTERM and SIGKILL
    #[arg(long, value_parser = parse::duration, default_value = "3s", conflicts_with = "url", value_name = "DURATION")]
    grace: Duration,
    /// The name of the worker, for the history [default: the host name and the process id]
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
    #[command(flatten)]
    endpoint: EndpointArgs,
}

/// The value of --time-limit. `None`: it is `none`.
#[derive(Debug, Clone, Copy)]
struct TimeLimit(Option<Duration>);

impl TimeLimit {
    fn parse(text: &str) -> Result<Self, String> {
        (text != "none").then(|| parse::duration(text)).transpose().map(Self)
    }
}

impl WorkArgs {
    fn time_limit(&self) -> Option<Duration> {
        self.time_limit.map_or(self.exec.is_none().then_some(REQUEST_TIMEOUT), |limit| limit.0)
    }
}

/// What is done with each message.
enum Handler {
    Exec(Exec),
    Post(Box<Endpoint>, Statuses),
}

impl Handler {
    async fn work(self: Arc<Self>, task: Task, context: TaskContext) -> Result<Output, TaskError> {
        match &*self {
            Handler::Exec(exec) => exec.run(task, &context).await,
            Handler::Post(endpoint, statuses) => post::post(endpoint, statuses, task, &context).await,
        }
    }

    /// Waits until a signal to all processes has reached the commands.
    async fn commands_signalled(&self) {
        match self {
            Handler::Exec(exec) => exec.witness.exited().await,
            Handler::Post(..) => std::future::pending().await,
        }
    }

    async fn handle(self: Arc<Self>, task: Task, context: TaskContext) -> Result<Output, TaskError> {
        let (id, is_post) = (task.message.id.clone(), matches!(*self, Handler::Post(..)));
        // Most services go on with a request whose connection is closed, so only its answer shows that it has ended.
        let done = tokio::select! {
            biased;
            done = context.run_to_end(self.work(task, context.clone())) => done,
            () = context.stop_requested(), if is_post => Err(TaskError::retry(STOPPED, "")),
        };
        match &done {
            Ok(_) => {}
            Err(TaskError::Retry { code, .. }) if code == STOPPED => {
                output::say(format!("{id}: ended unfinished, by the time limit, a signal or a lost lease"));
            }
            Err(error) => output::say(format!("{id}: {}", output::one_line(&error.to_string()))),
        }
        done
    }
}

/// How many messages ended in which way.
#[derive(Debug, Serialize)]
struct WorkedCard {
    acked: u64,
    retried: u64,
    rejected: u64,
    released: u64,
    lost: u64,
}

impl Card for WorkedCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("done", self.acked.to_string()),
            ("to be retried", self.retried.to_string()),
            ("failed permanently", self.rejected.to_string()),
            ("given back", self.released.to_string()),
            ("not settled", self.lost.to_string()),
        ]
    }
}

/// Makes a failure a rejection without an effect, if its exit code or status `vouches` for that.
fn vouched(error: TaskError, vouches: bool, context: &TaskContext) -> TaskError {
    match error {
        TaskError::Retry { code, text, .. } | TaskError::Permanent { code, text } if vouches => {
            context.no_effect(code, text)
        }
        TaskError::Retry { .. } | TaskError::Permanent { .. } | TaskError::Unavailable { .. } => error,
    }
}

/// Checks the values of --no-effect. Those that mean success or an outage say nothing about earlier attempts.
fn no_effect(values: Vec<u16>, is_exec: bool) -> Result<Vec<u16>, Failure> {
    let (expected, range, outages): (_, _, &[u16]) = match is_exec {
        true => ("an exit code from 1 to 255, except 69", 1..=255, &[69]),
        false => ("a status from 400 to 599, except 429 and 503", 400..=599, &[429, 503]),
    };
    match values.iter().find(|value| !range.contains(*value) || outages.contains(value)) {
        Some(value) => Err(Failure::plain(Exit::Usage, format!("--no-effect: expected {expected}, but got {value}"))),
        None => Ok(values),
    }
}

/// Boxed, so that the command is compiled in this crate and with its optimisation.
pub fn run(args: WorkArgs, format: Format) -> LocalBoxFuture<'static, Result<Exit, Failure>> {
    Box::pin(carry_out(args, format))
}

async fn carry_out(args: WorkArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let time_limit = args.time_limit();
    let no_effect = no_effect(args.no_effect, args.exec.is_some())?;
    let unavailable = args.endpoint.url_unavailable.clone();
    if let Some(status) = unavailable.iter().find(|status| no_effect.contains(status)) {
        let text = format!("expected {status} in either --no-effect or --url-unavailable, but it is in both");
        return Err(Failure::plain(Exit::Usage, text));
    }
    let handler = Arc::new(match args.exec {
        Some(command) => {
            let children = Children::new()?;
            let witness =
                Witness::start(&children).map_err(|error| io::Error::other(format!("cannot run sh: {error}")))?;
            Handler::Exec(Exec { command, codes: args.codes, no_effect, grace: args.grace, format, children, witness })
        }
        None => Handler::Post(Box::new(Endpoint::new(&args.endpoint)?), Statuses { no_effect, unavailable }),
    });
    say_why_nothing_comes(&client, &args.queues).await;
    let mut queues = args.queues.into_iter();
    let mut worker = client
        .queue(queues.next().unwrap_or_default())
        .worker()
        .concurrency(args.concurrency.into())
        // A message that waits here could be with another worker, so there are no more messages than commands.
        .prefetch(args.concurrency.into())
        .drain(args.drain)
        .grace(args.grace.saturating_add(UNKILLABLE))
        .stop_when_lost()
        .on_warning(|text| output::say(output::one_line(text)))
        .on_recovery(|text| output::say(text))
        .report(|why| output::say(format!("cannot receive messages; retrying: {why}")));
    for queue in queues {
        worker = worker.also(queue);
    }
    if let Some(name) = args.worker {
        worker = worker.name(name);
    }
    if let Some(lease) = args.lease {
        worker = worker.lease(lease);
    }
    if let Some(time_limit) = time_limit {
        worker = worker.timeout(time_limit);
    }
    // A restart would end no request at the service, and would send it more.
    if matches!(*handler, Handler::Post(..)) {
        worker = worker.outlast_hangs();
    }
    let watched = Arc::clone(&handler);
    let handler = move |task: Task, context| Arc::clone(&handler).handle(task, context);
    let signals = Mutex::new(Signals::new()?);
    let first = async {
        let mut signals = signals.lock().await;
        tokio::select! {
            biased;
            _ = signals.recv() => {}
            () = watched.commands_signalled() => output::say("stopping: a signal has reached the worker's child processes"),
        }
    };
    let second = async {
        let (mut signals, since) = (signals.lock().await, Instant::now());
        loop {
            signals.recv().await;
            if since.elapsed() >= ECHO {
                break;
            }
        }
    };
    let Worked { acked, retried, rejected, released, lost } = worker.run_with_context(handler, first, second).await?;
    output::card(format, &WorkedCard { acked, retried, rejected, released, lost })?;
    Ok(Exit::Ok)
}

/// Names the queues that are paused, or do not exist.
async fn say_why_nothing_comes(client: &Client, queues: &[String]) {
    let admin = client.admin();
    let looked = futures::future::join_all(queues.iter().map(|queue| admin.queue(queue))).await;
    for (queue, looked) in queues.iter().zip(looked) {
        // Where no server answers, the worker says so by itself.
        match looked {
            Ok(info) => {
                if let Some(pause) = info.pause {
                    output::say(format!(
                        "queue {queue} is paused, and delivers nothing until it is resumed: {}",
                        pause.reason
                    ));
                }
            }
            Err(error) if error.reason() == Some(&Reason::QueueNotFound) => {
                output::say(format!("there is no queue {queue} yet: waiting for its first message"));
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn only_a_request_has_a_time_limit_by_default() {
        for (flags, seconds) in [
            ("--url http://localhost/", Some(600)),
            ("--url http://localhost/ --time-limit none", None),
            ("--url http://localhost/ --time-limit 1h", Some(3_600)),
            ("--exec true", None),
        ] {
            let line = ["work", "jobs"].into_iter().chain(flags.split(' '));
            let matches = WorkArgs::augment_args(Command::new("work")).get_matches_from(line);
            let limit = WorkArgs::from_arg_matches(&matches).unwrap().time_limit();
            assert_eq!(limit, seconds.map(Duration::from_secs), "{flags}");
        }
    }
}
