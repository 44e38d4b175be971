//! `rail msg ack|nack|release|extend`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde::Serialize;
use ticketrail_client::{Batch, Client, Refusal, Settled, Settlement};

use super::judge;
use crate::exit::{Exit, Failure, Said};
use crate::input;
use crate::output::{self, Format, Row, millis, timestamp};
use crate::parse;

/// The deliveries, by their lease tokens.
#[derive(Debug, Args)]
pub(super) struct Tokens {
    /// Lease tokens, as `rail msg receive` prints them; `-` reads them from stdin, separated by spaces or newlines
    #[arg(required = true, value_parser = token, value_name = "TOKEN")]
    tokens: Vec<Token>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    /// This token.
    One(Bytes),
    /// All tokens from stdin.
    Stdin,
}

fn token(text: &str) -> Result<Token, String> {
    if text == "-" { Ok(Token::Stdin) } else { parse::token(text).map(Token::One) }
}

impl Tokens {
    /// Reads all tokens, in order.
    fn read(self) -> Result<Vec<Bytes>, Failure> {
        let mut tokens = Vec::new();
        for token in self.tokens {
            match token {
                Token::One(token) => tokens.push(token),
                Token::Stdin => tokens.extend(words(&input::text(Path::new("-"))?)?),
            }
        }
        Ok(tokens)
    }
}

/// The tokens in a text.
fn words(text: &str) -> Result<Vec<Bytes>, Failure> {
    let tokens = text.split_whitespace().enumerate().map(|(number, word)| {
        parse::token(word).map_err(|error| {
            let what = format!("token {} on stdin: {error}; nothing was settled", number + 1);
            Failure::usage(what, "use the lease_token field of `rail msg receive -o jsonl`")
        })
    });
    tokens.collect()
}

#[derive(Debug, Args)]
pub(super) struct Ack {
    #[command(flatten)]
    tokens: Tokens,
    /// The result of the work, at most 64 KiB; `rail msg get` shows it if the queue retains outcomes
    #[arg(long, value_name = "TEXT")]
    result: Option<String>,
    /// Read the result from a file; `-` is stdin
    #[arg(long, conflicts_with = "result", value_name = "FILE")]
    result_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(super) struct Nack {
    #[command(flatten)]
    tokens: Tokens,
    /// No attempt can succeed: dead-letter the message at once
    #[arg(long, conflicts_with = "delay")]
    permanent: bool,
    /// As --permanent, and state that no attempt of this saga step had an effect: it counts as not done, even after a lost lease
    #[arg(long, conflicts_with_all = ["delay", "unavailable"])]
    no_effect: bool,
    /// A dependency of the queue is unavailable: hold the message for up to a minute, or for --delay, and count no failure
    #[arg(long, conflicts_with = "permanent")]
    unavailable: bool,
    /// The dependency that is unavailable [default: all of the queue's]
    #[arg(long, requires = "unavailable", default_value = "", hide_default_value = true, value_name = "DEPENDENCY")]
    dependency: String,
    /// A short error code, to group failures by
    #[arg(long, default_value = "", value_name = "CODE")]
    code: String,
    /// A human-readable error message
    #[arg(long, default_value = "", value_name = "TEXT")]
    text: String,
    /// How long until the next attempt [default: the queue's backoff]
    #[arg(long, value_parser = parse::delay, value_name = "DURATION")]
    delay: Option<Duration>,
}

#[derive(Debug, Args)]
pub(super) struct Extend {
    #[command(flatten)]
    tokens: Tokens,
    /// The new lease, from now, 1s to 12h [default: the queue's lease]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    lease: Option<Duration>,
}

pub(super) async fn ack(client: &Client, args: Ack, format: Format) -> Result<Exit, Failure> {
    let result = match (args.result, args.result_file) {
        (Some(text), _) => text.into(),
        (None, Some(file)) => input::body(&file)?,
        (None, None) => Bytes::new(),
    };
    settle(client, args.tokens.read()?, format, |token| Settlement::ack_token_with(token, result.clone())).await
}

pub(super) async fn nack(client: &Client, args: Nack, format: Format) -> Result<Exit, Failure> {
    let Nack { tokens, permanent, no_effect, unavailable, dependency, code, text, delay } = args;
    let verdict = |token| match (permanent, unavailable) {
        _ if no_effect => Settlement::no_effect_token(token, &*code, &*text),
        (true, _) => Settlement::reject_token(token, &*code, &*text),
        (false, true) => {
            Settlement::unavailable_token(token, &*dependency, &*code, &*text).held_for(delay.unwrap_or_default())
        }
        (false, false) => Settlement::retry_token(token, &*code, &*text, delay),
    };
    settle(client, tokens.read()?, format, verdict).await
}

pub(super) async fn release(client: &Client, tokens: Tokens, format: Format) -> Result<Exit, Failure> {
    settle(client, tokens.read()?, format, Settlement::release_token).await
}

/// The result of one settlement.
#[derive(Debug, Serialize)]
struct SettledLine {
    outcome: &'static str,
    available_at: Option<String>,
    reason: Option<String>,
    lease_token: String,
    error: Option<Said>,
}

impl SettledLine {
    fn new(token: &[u8], result: &Result<Settled, Refusal>) -> Self {
        let (outcome, available_at, reason) = match result {
            Ok(settled @ Settled::Delayed { available_at, .. }) => {
                (settled.as_str(), Some(timestamp(*available_at)), None)
            }
            Ok(
                settled @ (Settled::Acked(_)
                | Settled::DeadLettered(_)
                | Settled::Ready(_)
                | Settled::Purged(_)
                | Settled::Expired(_)
                | Settled::Dropped(_)),
            ) => (settled.as_str(), None, None),
            Err(refusal) => ("refused", None, Some(refusal.reason.to_string())),
        };
        let error = result.as_ref().err().map(Said::new);
        Self { outcome, available_at, reason, lease_token: parse::token_text(token), error }
    }
}

impl Row for SettledLine {
    const COLUMNS: &'static [&'static str] = &["OUTCOME", "AVAILABLE", "REASON", "TOKEN"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.outcome.to_owned(),
            self.available_at.clone().unwrap_or_default(),
            self.reason.clone().unwrap_or_default(),
            self.lease_token.clone(),
        ]
    }
}

/// The most settlements in one call. This is the server's limit.
const BATCH: usize = 1_000;

async fn settle(
    client: &Client,
    tokens: Vec<Bytes>,
    format: Format,
    verdict: impl Fn(Bytes) -> Settlement,
) -> Result<Exit, Failure> {
    let mut results = Vec::new();
    for tokens in tokens.chunks(BATCH) {
        let Batch { results: settled, .. } = client.settle(tokens.iter().cloned().map(&verdict)).await?;
        results.extend(settled);
    }
    let lines: Vec<SettledLine> =
        tokens.iter().zip(&results).map(|(token, result)| SettledLine::new(token, result)).collect();
    output::list(format, &lines)?;
    judge(format, results.iter().map(|result| result.as_ref().err()))
}

/// An extended lease.
#[derive(Debug, Serialize)]
struct ExtendedLine {
    /// `None`: the extension was refused.
    lease_remaining_ms: Option<u64>,
    lease_token: String,
    error: Option<Said>,
}

impl Row for ExtendedLine {
    const COLUMNS: &'static [&'static str] = &["LEASE", "TOKEN"];

    fn cells(&self) -> Vec<String> {
        let left = self.lease_remaining_ms.map(|ms| output::short(Duration::from_millis(ms)));
        vec![left.unwrap_or_else(|| "refused".to_owned()), self.lease_token.clone()]
    }
}

pub(super) async fn extend(client: &Client, args: Extend, format: Format) -> Result<Exit, Failure> {
    let Extend { tokens, lease } = args;
    let mut results = Vec::new();
    let mut lines = Vec::new();
    for token in tokens.read()? {
        let lease_token = parse::token_text(&token);
        match client.extend_token(token, lease).await {
            Ok(left) => {
                lines.push(ExtendedLine { lease_remaining_ms: Some(millis(left)), lease_token, error: None });
                results.push(None);
            }
            Err(ticketrail_client::Error::Refused(refusal)) => {
                lines.push(ExtendedLine { lease_remaining_ms: None, lease_token, error: Some(Said::new(&refusal)) });
                results.push(Some(refusal));
            }
            Err(error) => return Err(error.into()),
        }
    }
    output::list(format, &lines)?;
    judge(format, results.iter().map(Option::as_ref))
}
