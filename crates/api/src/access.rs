//! Who may do what, and how much.
//!
//! - `rules`: the identities, with their tokens, certificates, permissions and quotas, as a file gives them;
//! - `needs`: which permissions a command or a query needs;
//! - `quota`: rates and numbers, and what each identity has taken of them; `creates`: what a command creates;
//! - this file: finds the identity of a caller, and asks the newest rules each time.

mod creates;
mod needs;
mod quota;
mod rules;

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use ticketrail_core::command::QueueRef;
use ticketrail_core::{Command, Query};
use ticketrail_node::call::{Creation, Denied, Guard, OverQuota};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;
use tonic::codegen::http::{HeaderMap, header};

use self::needs::Need;
use self::quota::{Account, OpenCall, Taken};
pub use self::quota::{Quota, Quotas};
pub use self::rules::{Identity, Permission, Rules, TokenHash, Verb};
use crate::status::Refusal;

const NO_TOKEN: &str = "expected a token in the header `authorization`, as `Bearer TOKEN`, but there is none; with `rail`, give \
                        --token-file or TICKETRAIL_TOKEN";

/// The names in the certificate that a client has shown: DNS names and URIs. The listener adds them to each request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateNames(pub Arc<[String]>);

/// The rules for all callers, which may change while the server runs.
#[derive(Debug, Clone)]
pub struct Access {
    rules: watch::Receiver<Arc<Rules>>,
    /// What each identity has taken of its quotas, by its name. It outlasts a change of the rules.
    taken: Arc<Mutex<BTreeMap<String, Arc<Taken>>>>,
}

/// How often a quota has refused something since the start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaRefusals {
    /// The name of the identity.
    pub identity: String,
    /// The quota.
    pub quota: Quota,
    /// How often.
    pub count: u64,
}

impl Access {
    /// Goes by the newest rules that `rules` has.
    pub fn new(rules: watch::Receiver<Arc<Rules>>) -> Self {
        Self { rules, taken: Arc::default() }
    }

    /// The refusals by quotas since the start. There is one entry at most for each identity and quota of the access file.
    pub fn refusals(&self) -> Vec<QuotaRefusals> {
        let of_identity = |(identity, taken): (&String, &Arc<Taken>)| {
            let refused = taken.refused().into_iter();
            refused.map(|(quota, count)| QuotaRefusals { identity: identity.clone(), quota, count }).collect::<Vec<_>>()
        };
        self.taken.lock().iter().flat_map(of_identity).collect()
    }

    /// The quotas of an identity, with what it has taken of them. `None`: it has none.
    fn account(&self, identity: Arc<Identity>) -> Option<Account> {
        if identity.quotas.is_empty() {
            return None;
        }
        let mut all = self.taken.lock();
        let taken = match all.get(&identity.name) {
            Some(taken) => taken.clone(),
            None => all.entry(identity.name.clone()).or_default().clone(),
        };
        drop(all);
        Some(Account { identity, taken })
    }

    /// The name of a caller's identity, before its request is read.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, with what is missing.
    pub fn check(&self, headers: &HeaderMap, certificate: Option<&CertificateNames>) -> Result<String, Status> {
        let (_, identity) = self.client(headers, certificate)?;
        Ok(identity.name.clone())
    }

    /// Refuses a caller that may not read the metrics.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` or `PERMISSION_DENIED`, with what is missing.
    pub fn check_metrics(&self, headers: &HeaderMap, certificate: Option<&CertificateNames>) -> Result<(), Status> {
        if self.rules.borrow().open_metrics {
            return Ok(());
        }
        let (client, _) = self.client(headers, certificate)?;
        client.check([Need::everywhere(Verb::View)]).map_err(|denied| Refusal::from(denied).into())
    }

    /// Finds a caller and its identity by its token, or else by its certificate.
    pub(crate) fn client(
        &self,
        headers: &HeaderMap,
        certificate: Option<&CertificateNames>,
    ) -> Result<(Authenticated, Arc<Identity>), Refusal> {
        let token = headers.get(header::AUTHORIZATION).map(|value| token_in(value.as_bytes()));
        let proof = match (token.filter(|token| !token.is_empty()), certificate) {
            (Some(token), _) => Proof::Token(hash(token)),
            (None, Some(CertificateNames(names))) => Proof::Certificate(names.clone()),
            (None, None) => return Err(Refusal::unauthenticated(NO_TOKEN)),
        };
        let client = Authenticated { access: self.clone(), proof, call: None };
        match client.identity() {
            Some(identity) => Ok((client, identity)),
            None => Err(Refusal::unauthenticated(client.proof.unknown())),
        }
    }
}

/// The token in the header `authorization`. KubeMQ's clients send it without `Bearer`.
fn token_in(value: &[u8]) -> &[u8] {
    match value.split_at_checked(7) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case(b"bearer ") => token.trim_ascii(),
        Some(_) | None => value.trim_ascii(),
    }
}

fn hash(token: &[u8]) -> TokenHash {
    TokenHash(Sha256::digest(token).into())
}

/// How a caller has proven who it is.
#[derive(Debug, Clone)]
enum Proof {
    Token(TokenHash),
    Certificate(Arc<[String]>),
}

impl Proof {
    /// What to say if no identity has it. It must not repeat the token.
    fn unknown(&self) -> String {
        match self {
            Proof::Token(_) => {
                "expected a token that the server knows, but this one is unknown or was revoked".to_owned()
            }
            Proof::Certificate(names) => {
                format!("expected a token, or a certificate for a name that the server knows, but yours has {names:?}")
            }
        }
    }
}

/// An authenticated client. What it may do is looked up for each request, so a token that is taken back is worth nothing at
/// once, on open streams, too.
#[derive(Debug, Clone)]
pub(crate) struct Authenticated {
    access: Access,
    proof: Proof,
    /// The call that the client is known for, if their number is limited.
    call: Option<Arc<OpenCall>>,
}

impl Authenticated {
    /// The client's identity, if the newest rules still have it.
    pub(crate) fn identity(&self) -> Option<Arc<Identity>> {
        let rules = self.access.rules.borrow();
        match &self.proof {
            Proof::Token(hash) => rules.of_token(hash),
            Proof::Certificate(names) => names.iter().find_map(|name| rules.of_certificate(name)),
        }
    }

    /// The same client for the time of one call, which counts against its quota.
    pub(crate) fn begin_call(mut self, identity: Arc<Identity>, now: Instant) -> Result<Self, OverQuota> {
        let call = self.access.account(identity).map_or(Ok(None), |account| account.open_call(now))?;
        self.call = call.map(Arc::new);
        Ok(self)
    }

    /// Takes a request from the client's rates. If its token was taken back meanwhile, that is for [`Authenticated::check`] to say.
    fn take(&self, take: impl FnOnce(Account) -> Result<(), OverQuota>) -> Result<(), OverQuota> {
        self.identity().and_then(|identity| self.access.account(identity)).map_or(Ok(()), take)
    }

    fn check<'a>(&self, needs: impl IntoIterator<Item = Need<'a>>) -> Result<(), Denied> {
        let identity = self.identity().ok_or_else(|| Denied(self.proof.unknown()))?;
        for need in needs {
            if !identity.may(need.verb, need.namespace, need.name) {
                return Err(Denied(format!(
                    "expected an identity that may {} {need}, but {:?} may not; an administrator can add it to the access file",
                    need.verb, identity.name
                )));
            }
        }
        Ok(())
    }
}

impl Guard for Authenticated {
    fn change(&self, command: &Command) -> Result<(), Denied> {
        self.check(needs::of_command(command)?)
    }

    fn read(&self, query: &Query) -> Result<(), Denied> {
        self.check(needs::of_query(query)?)
    }

    fn change_message(&self, queue: &QueueRef) -> Result<(), Denied> {
        // The caller knows only the message's id. So the usual text would tell where the message is.
        self.check([Need::new(Verb::Send, &queue.namespace, &queue.name)]).map_err(|_| {
            Denied("expected a message in a queue that you may send to, but this one is in another queue".to_owned())
        })
    }

    fn read_message(&self, queue: &QueueRef) -> Result<(), Denied> {
        self.check([Need::new(Verb::Read, &queue.namespace, &queue.name)])
    }

    fn change_members(&self) -> Result<(), Denied> {
        self.check([Need::everywhere(Verb::Admin)])
    }

    fn back_up(&self) -> Result<(), Denied> {
        self.check([Need::everywhere(Verb::Admin)])
    }

    fn rules_changed(&self) -> BoxFuture<'static, ()> {
        let mut rules = self.access.rules.clone();
        rules.mark_unchanged();
        Box::pin(async move {
            // Without a sender, the rules never change.
            if rules.changed().await.is_err() {
                pending().await
            }
        })
    }

    fn take_change(&self, command: &Command, now: Instant) -> Result<(), OverQuota> {
        self.take(|account| account.take_change(command, now))
    }

    fn take_read(&self, query: &Query, now: Instant) -> Result<(), OverQuota> {
        self.take(|account| account.take_read(query, now))
    }

    fn creations(&self, command: &Command) -> Vec<Creation> {
        let Some(account) = self.identity().and_then(|identity| self.access.account(identity)) else {
            return Vec::new();
        };
        creates::of_command(command).into_iter().filter_map(|creates| account.creation(creates)).collect()
    }
}

/// A client that has not said who it is. The node does nothing for it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Nobody;

impl Nobody {
    fn refused() -> Result<(), Denied> {
        Err(Denied(NO_TOKEN.to_owned()))
    }
}

impl Guard for Nobody {
    fn change(&self, _: &Command) -> Result<(), Denied> {
        Self::refused()
    }

    fn read(&self, _: &Query) -> Result<(), Denied> {
        Self::refused()
    }

    fn change_message(&self, _: &QueueRef) -> Result<(), Denied> {
        Self::refused()
    }

    fn read_message(&self, _: &QueueRef) -> Result<(), Denied> {
        Self::refused()
    }

    fn change_members(&self) -> Result<(), Denied> {
        Self::refused()
    }

    fn back_up(&self) -> Result<(), Denied> {
        Self::refused()
    }

    fn rules_changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(pending())
    }

    fn take_change(&self, _: &Command, _: Instant) -> Result<(), OverQuota> {
        Ok(())
    }

    fn take_read(&self, _: &Query, _: Instant) -> Result<(), OverQuota> {
        Ok(())
    }

    fn creations(&self, _: &Command) -> Vec<Creation> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
