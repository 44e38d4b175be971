//! What the search box finds. This is the only place that knows how things are found.

use ticketrail_client::saga::SagaInfo;
use ticketrail_client::{Error, FinishedMessage, FoundMessage};

use crate::look::Look;

/// How many things are shown, and how many of a kind by their names.
const MOST: usize = 100;
const NAMED: usize = 20;
/// How many pages of a search are read: each looks at a part of the queues.
const PAGES: usize = 20;

/// A kind of things that are found by their names: its heading, and the path of the page for one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Kind {
    pub(crate) heading: &'static str,
    pub(crate) path: &'static str,
}

/// What a text leads to.
#[derive(Debug, Default)]
pub(crate) struct Hits {
    /// Sagas with this id or search key.
    pub(crate) sagas: Vec<SagaInfo>,
    /// Messages with this id, dedup id or group, dead letters too.
    pub(crate) messages: Vec<FoundMessage>,
    /// Finished messages with this id or dedup id.
    pub(crate) finished: Vec<FinishedMessage>,
    /// What has this text in its name, by kind. No list is empty.
    pub(crate) named: Vec<(Kind, Vec<String>)>,
    /// Whether there may be more.
    pub(crate) more: bool,
}

impl Hits {
    /// Whether nothing was found.
    pub(crate) fn is_empty(&self) -> bool {
        self.sagas.is_empty() && self.messages.is_empty() && self.finished.is_empty() && self.named.is_empty()
    }
}

/// Finds what belongs to a text as it was typed, or else without the spaces around it: a key may have those, but so has much that
/// is pasted. Returns the text that was searched last.
pub(crate) async fn find<'t>(look: &Look, typed: &'t str) -> Result<(&'t str, Hits), Error> {
    let trimmed = typed.trim();
    if trimmed != typed {
        match exactly(look, typed).await {
            Ok(hits) if !hits.is_empty() => return Ok((typed, hits)),
            // With its spaces, a text may be too long.
            Ok(_) | Err(Error::Refused(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok((trimmed, if trimmed.is_empty() { Hits::default() } else { exactly(look, trimmed).await? }))
}

/// Finds what belongs to a text: an order number, an id, a part of a name.
async fn exactly(look: &Look, text: &str) -> Result<Hits, Error> {
    let (mut hits, mut next) = (Hits::default(), None);
    for _ in 0..PAGES {
        let mut call = look.client.admin().find(text);
        if let Some(after) = next.take() {
            call = call.after(after);
        }
        let page = call.await?;
        hits.sagas.extend(page.sagas);
        hits.messages.extend(page.messages);
        hits.finished.extend(page.finished);
        next = page.next;
        if next.is_none() || hits.sagas.len() + hits.messages.len() + hits.finished.len() >= MOST {
            break;
        }
    }
    hits.named = named(look, &text.to_lowercase()).await?;
    hits.more = next.is_some() || look.reading().await.queues.is_err();
    Ok(hits)
}

async fn named(look: &Look, small: &str) -> Result<Vec<(Kind, Vec<String>)>, Error> {
    let (client, admin) = (&look.client, look.client.admin());
    let (reading, schedules, dependencies, topics) =
        futures::join!(look.reading(), client.schedules(), client.dependencies(), admin.topics());
    let queues = reading.queues.iter().flatten().filter(|row| row.namespace == look.namespace);
    let all: [(&str, &str, Vec<String>); 4] = [
        ("Queues", "/queue", queues.map(|row| row.name.clone()).collect()),
        ("Schedules", "/schedule", schedules?.into_iter().map(|info| info.name).collect()),
        ("Dependencies", "/dependency", dependencies?.into_iter().map(|info| info.name).collect()),
        ("Topics", "/topic", topics?.into_iter().map(|info| info.name).collect()),
    ];
    let found = all.into_iter().map(|(heading, path, names)| {
        let names = names.into_iter().filter(|name| name.to_lowercase().contains(small));
        (Kind { heading, path }, names.take(NAMED).collect::<Vec<_>>())
    });
    Ok(found.filter(|(_, names)| !names.is_empty()).collect())
}
