//! `rail queue purge --key`: finds the messages of one key, and cancels them page by page.

use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::Serialize;
use ticketrail_client::command_line::{command_in, key_text, option};
use ticketrail_client::{Cancelled, Client, Error, MessageInfo, MessageState, Peek, Reason};

use super::keys;
use crate::confirm::{Sure, confirm};
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};

/// Blocked messages come first: cancelling the head of their group would hand them to workers.
const STATES: [MessageState; 4] =
    [MessageState::Blocked, MessageState::Delayed, MessageState::Ready, MessageState::Leased];
/// The most messages in a peek, and in a cancel.
const PAGE: u32 = 1_000;
/// The most sweeps. A sweep can miss a message that changes its state meanwhile.
const SWEEPS: usize = 5;

/// What a purge has done.
#[derive(Debug, Serialize)]
struct Purged {
    queue: String,
    messages: u64,
    key: String,
    left: Left,
}

/// The messages of the key that stay.
#[derive(Debug, Default, Serialize)]
struct Left {
    leased: u64,
    of_sagas: u64,
    /// They have arrived since the purge began.
    newer: u64,
}

impl Card for Purged {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let Left { leased, of_sagas, newer } = self.left;
        vec![
            ("queue", self.queue.clone()),
            ("key", key_text(&self.key)),
            ("messages removed", self.messages.to_string()),
            ("left", format!("{leased} leased, {of_sagas} of sagas, {newer} newer")),
        ]
    }
}

pub(super) async fn run(
    client: &Client,
    queue: String,
    key: String,
    sure: &Sure,
    format: Format,
) -> Result<Exit, Failure> {
    let info = client.admin().queue(&queue).await?;
    let peek = client.queue(&queue).peek().key(&key).omit_bodies().page_size(PAGE);
    let (free, last) = count(&peek, keys::cluster_time(&info)).await?;
    confirm(sure, &format!("remove {free} messages with the key {} from {queue}?", key_text(&key)))?;
    let mut purged = Purged { queue, messages: 0, key, left: Left::default() };
    for _ in 0..SWEEPS {
        let before = purged.messages;
        purged.sweep(client, &peek, last).await.map_err(|error| purged.interrupted(error))?;
        if purged.messages == before {
            break;
        }
    }
    output::card(format, &purged)?;
    purged.explain(client.namespace());
    if last == 0 {
        output::say(format!(
            "no message of {} had the key {}. Keys are case-sensitive, and a message has one only if its queue had key_by when it was sent",
            purged.queue,
            key_text(&purged.key)
        ));
    } else if let Some(note) = keys::older_messages(&client.admin().queue(&purged.queue).await?) {
        output::say(note);
    }
    Ok(if purged.left.leased + purged.left.of_sagas == 0 { Exit::Ok } else { Exit::Partly })
}

/// How many messages can be cancelled, and the sequence number of the key's newest message; 0: it has none.
async fn count(peek: &Peek, now: Option<SystemTime>) -> Result<(usize, u64), Error> {
    let (mut free, mut last) = (0, 0);
    let add = async |page: Vec<MessageInfo>| {
        free += page.iter().filter(|info| info.saga.is_none() && info.state != Some(MessageState::Leased)).count();
        last = page.iter().map(|info| info.sequence).fold(last, u64::max);
        Ok(())
    };
    each_page(&now.into_iter().fold(peek.clone(), Peek::enqueued_until), add).await?;
    Ok((free, last))
}

async fn each_page(
    peek: &Peek,
    mut visit: impl AsyncFnMut(Vec<MessageInfo>) -> Result<(), Error>,
) -> Result<(), Error> {
    for state in STATES {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = peek.clone().state(state).after(after).await?;
            next = page.next;
            visit(page.messages).await?;
        }
    }
    Ok(())
}

impl Purged {
    /// Cancels the messages up to the sequence number `last`, and counts those that stay.
    async fn sweep(&mut self, client: &Client, peek: &Peek, last: u64) -> Result<(), Error> {
        self.left = Left::default();
        // A message that is leased between its peek and its cancel is seen twice.
        let mut leased = BTreeSet::new();
        let cancel = async |page: Vec<MessageInfo>| {
            let mut ids = Vec::new();
            for info in page {
                if info.sequence > last {
                    self.left.newer += 1;
                } else if info.saga.is_some() {
                    self.left.of_sagas += 1;
                } else if info.state == Some(MessageState::Leased) {
                    leased.insert(info.message.id);
                } else {
                    ids.push(info.message.id);
                }
            }
            if ids.is_empty() {
                return Ok(());
            }
            let results = client.cancel_batch(&ids).await?.results;
            let mut outcome = Ok(());
            for (id, result) in ids.into_iter().zip(results) {
                match result {
                    Ok(Cancelled::Cancelled { .. }) => self.messages += 1,
                    Ok(Cancelled::NotFound) => {}
                    Err(refusal) if refusal.reason == Reason::TooLate => drop(leased.insert(id)),
                    Err(refusal) => outcome = Err(refusal.into()),
                }
            }
            outcome
        };
        each_page(peek, cancel).await?;
        self.left.leased = leased.len() as u64;
        Ok(())
    }

    fn interrupted(&self, error: Error) -> Failure {
        let failure = Failure::from(error);
        match self.messages {
            0 => failure,
            done => Failure {
                what: format!("{done} messages are removed; then: {}", failure.what),
                exit: Exit::Partly,
                ..failure
            },
        }
    }

    /// Says what to do about the messages that stay.
    fn explain(&self, namespace: &str) {
        let Self { queue, key, left: Left { leased, of_sagas, newer }, messages: _ } = self;
        if *leased > 0 {
            let pause = command_in(namespace, "queue key pause", &[queue, key], "");
            output::say(format!(
                "warning: {leased} leased messages stay, and come back if their workers fail; run `{pause}`, and purge again when their leases have ended"
            ));
        }
        if *of_sagas > 0 {
            let peek =
                command_in(namespace, "msg peek", &[queue], &format!("{} --state any -o json", option("key", key)));
            output::say(format!(
                "warning: {of_sagas} messages of sagas stay; `{peek}` names their sagas, and `rail saga cancel` undoes one"
            ));
        }
        if *newer > 0 {
            output::say(format!(
                "warning: {newer} messages have arrived since the purge began, and stay; stop their producer, and purge again"
            ));
        }
    }
}
