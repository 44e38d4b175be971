//! `rail outbox move --resend-since`: has the next relay send the rows again that a restored cluster may lack.

use std::time::{Duration, SystemTime};

use serde::Serialize;
use ticketrail_outbox::{Home, Outbox, Resent};

use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format, short, timestamp};

/// How long queues and topics remember an id by default.
const DEDUP_WINDOW: Duration = Duration::from_secs(3_600);

#[derive(Debug, Serialize)]
struct ResentCard {
    /// Where the rows went until now.
    went_to: Option<Home>,
    resend_since: String,
    /// Rows that this run has marked as unsent.
    resent: u64,
    /// Rows that were permanently refused, and stay so.
    refused: u64,
    may_be_purged: bool,
}

impl Card for ResentCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("went to", self.went_to.as_ref().map_or_else(|| "nowhere yet".to_owned(), Home::to_string)),
            ("resend since", self.resend_since.clone()),
            ("rows to resend", self.resent.to_string()),
            ("permanently refused", self.refused.to_string()),
        ]
    }
}

pub(super) async fn run(
    outbox: &Outbox,
    since: SystemTime,
    lost: Option<&str>,
    format: Format,
) -> Result<Exit, Failure> {
    let Resent { home, rows, refused, may_be_purged, age, .. } = outbox.leave_home_and_resend(since, lost).await?;
    let resend_since = timestamp(since);
    if may_be_purged {
        output::say(format!(
            "warning: rows published since {resend_since} MAY HAVE BEEN PURGED, and those cannot be sent again: the table has \
             no older one. None is missing if the relays' --keep and every `rail outbox purge` kept more than {}",
            short(age)
        ));
    }
    if age > DEDUP_WINDOW {
        output::say(format!(
            "warning: {resend_since} is {} ago: a row that the cluster has can arrive twice if the dedup window of its queue \
             or topic is shorter (1h by default)",
            short(age)
        ));
    }
    if refused > 0 {
        output::say("refused rows stay refused; if the lost work was the cause, run `rail outbox retry`");
    }
    output::card(format, &ResentCard { went_to: home, resend_since, resent: rows, refused, may_be_purged })?;
    output::say("start the relays; the next one decides where the rows go");
    Ok(if may_be_purged { Exit::Partly } else { Exit::Ok })
}
