//! The record of a session, which all nodes share. Only a request with the session's cookie can find or decrypt it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::digest::{Context, SHA256};
use aws_lc_rs::rand::SystemRandom;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketrail_oidc::Tokens;

use super::Failure;

/// How long a record is kept after its last change.
const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);

/// The version of a locker, and its content.
pub type Locker = (u64, Vec<u8>);

/// Values that all nodes of a cluster share. An error says why the cluster cannot serve the call now.
pub trait Lockers: Send + Sync {
    /// The id of the cluster. A restore changes it.
    fn cluster_id(&self) -> Result<[u8; 16], String>;

    /// Makes a graceful stop of this node wait a moment, until the result is dropped. Fails if the node is stopping already.
    fn delay_stop(&self) -> Result<Box<dyn Send>, String>;

    /// Reads a locker. With `stale_ok`, this node's replica answers, which needs no quorum.
    fn get(&self, id: [u8; 32], stale_ok: bool) -> BoxFuture<'_, Result<Option<Locker>, String>>;

    /// Fills a locker if it has this version, where 0 stands for none. After an error, that may still happen.
    fn put(&self, id: [u8; 32], version: u64, content: Vec<u8>, keep: Duration) -> BoxFuture<'_, Result<bool, String>>;
}

/// What the cookie of a session holds.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Secret(pub(super) [u8; 32]);

impl Secret {
    /// The hash of some parts, of which the first names its purpose.
    pub(super) fn of(parts: &[&[u8]]) -> Self {
        let mut hash = Context::new(&SHA256);
        for part in parts {
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        Self(hash.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

/// The tokens that a provider has given to a person.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Grant {
    /// The name of the provider.
    pub(super) issuer: String,
    pub(super) id_token: String,
    pub(super) refresh_token: Option<String>,
}

impl Grant {
    pub(super) fn new(issuer: &str, Tokens { id_token, refresh_token, .. }: Tokens) -> Self {
        Self { issuer: issuer.to_owned(), id_token, refresh_token }
    }

    /// The secret of a session whose cookies carry these tokens. So all copies of those cookies lead to one record.
    pub(super) fn secret(&self) -> Secret {
        let refresh_token = self.refresh_token.as_deref().unwrap_or_default();
        Secret::of(&[b"carried", self.issuer.as_bytes(), self.id_token.as_bytes(), refresh_token.as_bytes()])
    }
}

/// What the cluster knows of a session. It is stored as JSON, so a new field needs a default.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Record {
    Open(Open),
    /// It stays, so that neither a repeated callback nor cookies with the tokens can open the session again.
    Ended {
        issuer: String,
    },
}

/// A session that nobody has ended.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Open {
    pub(super) grant: Grant,
    pub(super) renewal: Renewal,
    /// Whether the ID token was refused when it was new. Then the next one would be too.
    pub(super) was_refused: bool,
}

impl Open {
    pub(super) fn new(grant: Grant) -> Self {
        Self { grant, renewal: Renewal::Free, was_refused: false }
    }
}

/// Who may spend the refresh token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Renewal {
    /// Whoever claims it first.
    Free,
    /// The task that has drawn this number.
    Claimed { by: u64, since: SystemTime },
    /// Nobody, for this reason.
    Over(String),
}

/// The records of all sessions.
pub(super) struct Records {
    pub(super) lockers: Arc<dyn Lockers>,
    /// New sessions that only this node knows, until the cluster has a quorum.
    pub(super) unsaved: Mutex<HashMap<Secret, Grant>>,
}

impl Records {
    pub(super) fn new(lockers: Arc<dyn Lockers>) -> Self {
        Self { lockers, unsaved: Mutex::default() }
    }

    /// A record and its version, as a quorum confirms them.
    pub(super) async fn current(&self, secret: Secret) -> Result<Option<(u64, Record)>, Failure> {
        let unsaved = self.unsaved.lock().get(&secret).cloned();
        // A read learns sooner than a write that there is no quorum.
        let found = self.read(secret, false).await?;
        let Some(grant) = unsaved.filter(|_| found.is_none()) else { return Ok(found) };
        self.create(secret, &grant).await?;
        self.read(secret, false).await
    }

    /// A record as this node has it.
    pub(super) async fn local(&self, secret: Secret) -> Option<Record> {
        let unsaved = self.unsaved.lock().get(&secret).cloned().map(Open::new).map(Record::Open);
        self.read(secret, true).await.ok().flatten().map(|(_, record)| record).or(unsaved)
    }

    /// The current record, or without a quorum the local one. Only a quorum can say that there is none.
    pub(super) async fn find(&self, secret: Secret) -> Result<Option<Record>, Failure> {
        match self.current(secret).await {
            Ok(found) => Ok(found.map(|(_, record)| record)),
            Err(outage) => self.local(secret).await.map(Some).ok_or(outage),
        }
    }

    /// Replaces this version of a record. Returns false if it has another.
    pub(super) async fn put(&self, secret: Secret, version: u64, record: &Record) -> Result<bool, Failure> {
        let (id, key) = self.locker(secret)?;
        let content = encrypt(&key, record).ok_or_else(no_randomness)?;
        self.lockers.put(id, version, content, KEPT_FOR).await.map_err(Failure::Cluster)
    }

    /// Makes sure that a session has a record.
    pub(super) async fn create(&self, secret: Secret, grant: &Grant) -> Result<(), Failure> {
        self.put(secret, 0, &Record::Open(Open::new(grant.clone()))).await.map(drop)
    }

    /// Moves tokens from cookies into a record, and returns whether they have one. An ID token gets only one: with made-up refresh
    /// tokens, it could otherwise displace all sessions.
    pub(super) async fn adopt(&self, grant: &Grant) -> bool {
        let id = Secret::of(&[b"adopted", grant.id_token.as_bytes()]).0;
        let owner = Secret::of(&[b"owner", &grant.secret().0]).0;
        let is_free = matches!(self.lockers.get(id, false).await, Ok(None));
        if is_free && self.lockers.put(id, 0, owner.to_vec(), KEPT_FOR).await.is_err() {
            return false;
        }
        let is_owner = matches!(self.lockers.get(id, false).await, Ok(Some((_, found))) if found == owner);
        is_owner && self.create(grant.secret(), grant).await.is_ok()
    }

    async fn read(&self, secret: Secret, stale_ok: bool) -> Result<Option<(u64, Record)>, Failure> {
        let (id, key) = self.locker(secret)?;
        let found = self.lockers.get(id, stale_ok).await.map_err(Failure::Cluster)?;
        let unreadable = || Failure::Refused("expected a session, but this node cannot read its record".to_owned());
        found.map(|(version, content)| Ok((version, decrypt(&key, content).ok_or_else(unreadable)?))).transpose()
    }

    /// Both depend on the cluster's id, so that a restore does not bring back a session that has ended since the backup.
    fn locker(&self, secret: Secret) -> Result<([u8; 32], LessSafeKey), Failure> {
        let cluster = self.lockers.cluster_id().map_err(Failure::Cluster)?;
        let derive = |purpose: &[u8]| Secret::of(&[purpose, &cluster, &secret.0]).0;
        let key = UnboundKey::new(&CHACHA20_POLY1305, &derive(b"key")).expect("its keys have 32 bytes");
        Ok((derive(b"id"), LessSafeKey::new(key)))
    }
}

pub(super) fn random<const BYTES: usize>() -> Option<[u8; BYTES]> {
    Some(aws_lc_rs::rand::generate(&SystemRandom::new()).ok()?.expose())
}

pub(super) fn no_randomness() -> Failure {
    Failure::Cluster("expected random bytes from the operating system, but got none".to_owned())
}

fn encrypt(key: &LessSafeKey, record: &Record) -> Option<Vec<u8>> {
    let (nonce, mut text) = (random()?, serde_json::to_vec(record).ok()?);
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut text).ok()?;
    Some([nonce.as_slice(), &text].concat())
}

fn decrypt(key: &LessSafeKey, mut content: Vec<u8>) -> Option<Record> {
    let (nonce, text) = content.split_first_chunk_mut::<NONCE_LEN>()?;
    serde_json::from_slice(key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), text).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use futures::future::ready;

    use super::*;

    /// A cluster that answers each read with what was stored last.
    struct Careless([u8; 16], Arc<Mutex<Vec<u8>>>);

    impl Lockers for Careless {
        fn cluster_id(&self) -> Result<[u8; 16], String> {
            Ok(self.0)
        }

        fn delay_stop(&self) -> Result<Box<dyn Send>, String> {
            Ok(Box::new(()))
        }

        fn get(&self, _: [u8; 32], _: bool) -> BoxFuture<'_, Result<Option<Locker>, String>> {
            Box::pin(ready(Ok(Some((1, self.1.lock().clone())))))
        }

        fn put(&self, _: [u8; 32], _: u64, content: Vec<u8>, _: Duration) -> BoxFuture<'_, Result<bool, String>> {
            *self.1.lock() = content;
            Box::pin(ready(Ok(true)))
        }
    }

    #[tokio::test]
    async fn a_record_opens_only_with_its_cookie_and_in_its_cluster() {
        let (stored, secret) = (Arc::<Mutex<Vec<u8>>>::default(), Secret([1; 32]));
        let [here, restored] = [1, 2].map(|id| Records::new(Arc::new(Careless([id; 16], stored.clone()))));
        let grant = Grant { issuer: "company".to_owned(), id_token: "the-token".to_owned(), refresh_token: None };
        here.create(secret, &grant).await.expect("stored");
        assert!(!String::from_utf8_lossy(&stored.lock()).contains("the-token"));
        assert!(matches!(here.local(secret).await, Some(Record::Open(open)) if open.grant == grant));
        assert!(here.local(Secret([2; 32])).await.is_none() && restored.local(secret).await.is_none());
    }
}
