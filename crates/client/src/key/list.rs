//! The keys of a queue, with their counts and limits.

use std::future::IntoFuture;
use std::time::SystemTime;

use ticketrail_proto::methods::admin_service;
use ticketrail_proto::v1;

use super::{KeyHold, KeyRule};
use crate::queue::Calling;
use crate::{Admin, Client, Error, wire};

/// One key of a queue.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct KeyInfo {
    /// The key. It is empty for the messages that have no value, and a hash for a value of more than 256 bytes.
    pub key: String,
    /// Its messages, in all states together.
    pub depth: u64,
    /// Its ready messages.
    pub ready: u64,
    /// Its leased messages.
    pub leased: u64,
    /// Since when its oldest ready message has been ready. `None`: none is ready.
    pub oldest_ready_at: Option<SystemTime>,
    /// Why its messages are not delivered. `None`: it takes its turns, or has no ready message and is neither paused nor unavailable.
    pub hold: Option<KeyHold>,
    /// Its rule. `None`: it has none.
    pub rule: Option<KeyRule>,
    /// What applies to it, from its rule and its queue's settings. No field is absent.
    pub effective: KeyRule,
}

impl KeyInfo {
    fn from_wire(info: v1::KeyInfo) -> Self {
        Self {
            key: info.key,
            depth: info.depth,
            ready: info.ready,
            leased: info.leased,
            oldest_ready_at: wire::maybe_time(info.oldest_ready_at),
            hold: info.hold.map(KeyHold::from_wire),
            rule: info.rule.map(KeyRule::from_wire),
            effective: KeyRule::from_wire(info.effective.unwrap_or_default()),
        }
    }
}

/// A page of keys.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct KeyPage {
    /// The keys. A page may be short even if there is a next one.
    pub keys: Vec<KeyInfo>,
    /// Where the next page starts, for [`ListKeys::after`]. `None`: this is the last page.
    pub next: Option<String>,
    /// With [`ListKeys::by_depth`]: whether the queue has more keys than were compared.
    pub partial: bool,
}

impl Admin {
    /// Lists the keys of a queue that have messages or a rule, or are held until a time. By default, it shows the first 100, by name.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// for key in client.admin().list_keys("labels").by_depth().page_size(10).await?.keys {
    ///     println!("{}: {} ready, {} leased", key.key, key.ready, key.leased);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn list_keys(&self, queue: &str) -> ListKeys {
        let (namespace, queue) = (self.client().namespace().to_owned(), queue.to_owned());
        ListKeys {
            client: self.client().clone(),
            request: v1::ListKeysRequest { namespace, queue, ..Default::default() },
        }
    }

    /// Shows one key, even if it has no messages and no rule.
    ///
    /// # Errors
    /// As for [`Admin::queue`].
    pub async fn key(&self, queue: &str, key: &str) -> Result<KeyInfo, Error> {
        let mut call = self.list_keys(queue);
        call.request.key = Some(key.to_owned());
        call.await?.keys.pop().ok_or_else(|| Error::Protocol { expected: "a key", found: "none".to_owned() })
    }
}

/// A request for a page of keys; await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
pub struct ListKeys {
    client: Client,
    request: v1::ListKeysRequest,
}

impl ListKeys {
    /// Only keys that have a rule. Not together with [`ListKeys::by_depth`].
    pub fn rules_only(mut self) -> Self {
        self.request.rules_only = true;
        self
    }

    /// A single page of the keys with the most messages, the largest first, followed by keys that have only a rule. Only the
    /// first 100,000 keys by name are compared.
    pub fn by_depth(mut self) -> Self {
        self.request.by_depth = true;
        self
    }

    /// The maximum number of keys in a page, 1 to 1,000. Default 100.
    pub fn page_size(mut self, size: u32) -> Self {
        self.request.page_size = size;
        self
    }

    /// Continues after a previous page: its [`KeyPage::next`].
    pub fn after(mut self, token: impl Into<String>) -> Self {
        self.request.page_token = token.into();
        self
    }

    /// Allows a stale answer: the node answers from what it has applied, without asking the leader.
    pub fn stale_ok(mut self) -> Self {
        self.request.stale_ok = true;
        self
    }

    /// Reads all pages. With [`ListKeys::by_depth`], there is one, of up to 1,000 keys.
    ///
    /// # Errors
    /// As for [`Admin::queue`].
    pub async fn all_pages(self) -> Result<Vec<KeyInfo>, Error> {
        let (mut keys, mut call) = (Vec::new(), self.page_size(1_000));
        loop {
            let page = call.clone().await?;
            keys.extend(page.keys);
            let Some(token) = page.next else { return Ok(keys) };
            call = call.after(token);
        }
    }
}

impl IntoFuture for ListKeys {
    type Output = Result<KeyPage, Error>;
    type IntoFuture = Calling<KeyPage>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let page = self.client.reading().read(|| self.request.clone(), admin_service::LIST_KEYS).await?;
            let keys = page.keys.into_iter().map(KeyInfo::from_wire).collect();
            Ok(KeyPage { keys, next: wire::maybe_text(page.next_page_token), partial: page.partial })
        })
    }
}
