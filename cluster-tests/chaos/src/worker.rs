//! A worker in its own process. It receives messages one by one, works on each for a while, extends the lease, and
//! acks. It prints one line for each result. Drills can stop, continue and kill it.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use ticketrail_client::{Client, Delivery, Error, Reason};

use crate::verdict::{EXIT_FAILED, EXIT_USAGE};
use ticketrail_poll::pass_async;

/// The first argument on its command line.
pub const WORD: &str = "--worker";

/// The settings of a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// The addresses of the servers, separated by commas.
    pub addresses: String,
    /// The queue.
    pub queue: String,
    /// The lease for its messages.
    pub lease: Duration,
    /// How long it works on one message.
    pub work: Duration,
}

/// One result, as its line reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// It has received a message.
    Took {
        /// The message's id.
        id: String,
        /// How often the message was delivered, this time included.
        count: u32,
    },
    /// It has done the work, and will now call the server.
    Worked(String),
    /// Its lease was extended.
    Extended(String),
    /// Its ack succeeded.
    Acked(String),
    /// Its extension was refused, because the lease is lost.
    ExtendLost(String),
    /// Its ack was refused, because the lease is lost.
    AckLost(String),
    /// Anything else.
    Odd(String),
}

impl Step {
    /// Reads a line.
    pub fn parse(line: &str) -> Step {
        let mut words = line.split_whitespace();
        let (verb, id) = (words.next().unwrap_or_default(), words.next().unwrap_or_default().to_owned());
        match verb {
            "took" => match words.next().and_then(|count| count.parse().ok()) {
                Some(count) => Step::Took { id, count },
                None => Step::Odd(line.to_owned()),
            },
            "worked" => Step::Worked(id),
            "extended" => Step::Extended(id),
            "acked" => Step::Acked(id),
            "extend-lost" => Step::ExtendLost(id),
            "ack-lost" => Step::AckLost(id),
            _ => Step::Odd(line.to_owned()),
        }
    }
}

impl Job {
    /// The arguments for its command line.
    pub fn words(&self) -> Vec<String> {
        [WORD, &self.addresses, &self.queue, &self.lease.as_millis().to_string(), &self.work.as_millis().to_string()]
            .map(str::to_owned)
            .to_vec()
    }

    /// Parses the arguments from [`words`](Self::words), without the first one.
    fn parse(words: &[String]) -> Option<Job> {
        let [addresses, queue, lease, work] = words else { return None };
        let millis = |text: &String| Some(Duration::from_millis(text.parse().ok()?));
        Some(Job { addresses: addresses.clone(), queue: queue.clone(), lease: millis(lease)?, work: millis(work)? })
    }
}

/// Works until it is killed.
pub fn main(words: &[String]) -> ExitCode {
    let Some(job) = Job::parse(words) else {
        eprintln!("chaos: expected addresses, a queue, a lease and a time of work in milliseconds after {WORD}");
        return ExitCode::from(EXIT_USAGE);
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let worked = runtime.context("start a runtime").and_then(|runtime| runtime.block_on(work(&job)));
    match worked {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&format!("odd {error:#}"));
            ExitCode::from(EXIT_FAILED)
        }
    }
}

fn say(line: &str) {
    use std::io::Write as _;
    let mut out = std::io::stdout().lock();
    // When the drill is over, there is no reader any more.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

async fn work(job: &Job) -> anyhow::Result<()> {
    let client = Client::builder().addresses(job.addresses.split(',')).connect()?;
    let queue = client.queue(&job.queue);
    loop {
        let received = queue.receive().lease(job.lease).wait(Duration::from_secs(1)).await;
        let Some(delivery) = received.context("receive")?.deliveries.pop() else { continue };
        one(job, delivery).await?;
    }
}

async fn one(job: &Job, mut delivery: Delivery) -> anyhow::Result<()> {
    let id = delivery.message.id.clone();
    say(&format!("took {id} {}", delivery.receive_count));
    pass_async(job.work).await;
    say(&format!("worked {id}"));
    match delivery.extend(Some(job.lease)).await {
        Ok(_) => say(&format!("extended {id}")),
        Err(error) => lost("extend", &id, &error)?,
    }
    match delivery.ack().await {
        Ok(_) => say(&format!("acked {id}")),
        Err(error) => lost("ack", &id, &error)?,
    }
    Ok(())
}

fn lost(what: &str, id: &str, error: &Error) -> anyhow::Result<()> {
    if error.reason() != Some(&Reason::LeaseLost) {
        bail!("{what} {id}: {error}");
    }
    say(&format!("{what}-lost {id}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_read_as_it_is_written() {
        let millis = Duration::from_millis;
        let job = Job { addresses: "a:1,b:2".into(), queue: "slow".into(), lease: millis(1_000), work: millis(300) };
        assert_eq!(Job::parse(&job.words()[1..]), Some(job));
        assert_eq!(Job::parse(&["a".into()]), None);
    }

    #[test]
    fn steps_are_read_as_they_are_told() {
        assert_eq!(Step::parse("took 1.2.m4.7 2"), Step::Took { id: "1.2.m4.7".into(), count: 2 });
        assert_eq!(Step::parse("acked x"), Step::Acked("x".into()));
        assert_eq!(Step::parse("ack-lost x"), Step::AckLost("x".into()));
        assert_eq!(Step::parse("odd it broke"), Step::Odd("odd it broke".into()));
        assert_eq!(Step::parse("took x"), Step::Odd("took x".into()));
    }
}
