//! Tells an object that the store has lost from a store that fails. SeaweedFS answers 500 for a damaged object, and Amazon 403 for one
//! in cold storage.
//!
//! A replay never reads its entries through this: it must not take an error for the end of the archive.

use std::time::Duration;

use tokio::time::sleep;

use crate::backup::STARTED;
use crate::chain::Tip;
use crate::{Archive, Error};

/// A read must fail this often, each time while another one succeeds.
const ATTEMPTS: usize = 3;
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Archive {
    /// Runs `read`. If the store keeps refusing it but serves other objects, the error is [`Error::Damaged`].
    pub(crate) async fn read_or_give_up<T, F>(&self, read: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut attempts = 1;
        loop {
            let error = match read().await {
                Err(error) if self.store.may_concern_one_object(&error) => error,
                result => return result,
            };
            if !Box::pin(self.serves_objects()).await.unwrap_or(false) {
                return Err(error);
            }
            if attempts == ATTEMPTS {
                return Err(Error::Damaged(error.to_string()));
            }
            attempts += 1;
            sleep(RETRY_DELAY).await;
        }
    }

    async fn serves_objects(&self) -> Result<bool, Error> {
        let (bases, chain) = (self.bases(), self.chain(1));
        let names = bases.folders().await?;
        for name in names.iter().rev().take(2) {
            if matches!(bases.below(name).get(STARTED).await, Ok(Some(_))) {
                return Ok(true);
            }
        }
        Ok(chain.get(chain.last_number(None).await?.unwrap_or(0)).await?.is_some())
    }

    /// The newest chunk of a chain, which counts as damaged if it is unreadable. `None`: the chain has none.
    pub(crate) async fn tip(&self, group: u32) -> Result<Option<Tip>, Error> {
        match self.chain(group).last_number(None).await? {
            Some(number) => Box::pin(self.tip_at(group, number)).await.map(Some),
            None => Ok(None),
        }
    }

    /// The same for the chunk `number`.
    pub(crate) async fn tip_at(&self, group: u32, number: u64) -> Result<Tip, Error> {
        let chain = self.chain(group);
        let damage = match self.read_or_give_up(|| chain.tip_at(number)).await {
            Err(Error::Damaged(text)) => Some(text),
            result => return result,
        };
        // A long run of chunks may be lost, so the steps back double.
        for earlier in (0..u64::BITS).map_while(|bits| number.checked_sub(1 << bits)) {
            if let Ok(Tip { header, .. }) = chain.tip_at(earlier).await {
                return Ok(Tip { number, hash: String::new(), header, damage });
            }
        }
        Ok(Tip { number, hash: String::new(), header: chain.first_header(), damage })
    }
}
