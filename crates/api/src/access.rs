//! Who may do what, and how much.
//!
//! - `rules`: the identities, with their tokens, certificates, permissions and quotas, as a file gives them;
//! - `jwt`: the tokens of identity providers; `claims`: which of their claims give an identity;
//! - `grace`: what a token that has lapsed may still do; `holders`: which callers hold leases; `notices`: how other nodes learn that;
//! - `explain`: why a token is or is not accepted;
//! - `needs`: which permissions a command or a query needs; `lists`: which part of a list a caller sees;
//! - `quota`: rates and numbers, and what each identity has taken of them; `creates`: what a command creates;
//! - this file: finds the identity of a caller, and asks the newest rules each time.

mod claims;
mod creates;
mod explain;
mod grace;
mod holders;
mod jwt;
mod lists;
mod needs;
mod notices;
mod quota;
mod rules;

use std::collections::BTreeMap;
use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use ticketrail_core::command::QueueRef;
use ticketrail_core::query::Scope;
use ticketrail_core::{Command, Query};
use ticketrail_node::Handle;
use ticketrail_node::call::{Creation, Denied, Guard, Observer, OverQuota};
use ticketrail_oidc::{Invalid, Issuer, KeyFetches, TOKEN_BYTES, is_jwt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tonic::codegen::http::{HeaderMap, header};

pub use self::explain::{Explanation, RuleOutcome};
use self::grace::Grace;
use self::jwt::{Cause, Jwt, Jwts, OVERAGE};
use self::needs::Need;
use self::quota::{Account, OpenCall, Taken};
pub use self::quota::{Quota, Quotas};
pub use self::rules::{Identity, Permission, Rules, TokenHash, Verb};
use crate::status::Refusal;

const NO_TOKEN: &str = "expected a token in the header `authorization`, as `Bearer TOKEN`, but there is none; with `rail`, give \
                        --token-file or TICKETRAIL_TOKEN";

/// How long a call with an unknown key waits for the provider.
const KEY_WAIT: Duration = Duration::from_secs(4);
/// The same while a lease may be running out. Its SDK then goes back to an earlier token.
const LEASE_KEY_WAIT: Duration = Duration::from_millis(500);

/// The names in the certificate that a client has shown: DNS names and URIs. The listener adds them to each request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateNames(pub Arc<[String]>);

/// The rules for all callers, which may change while the server runs.
#[derive(Debug, Clone)]
pub struct Access {
    rules: watch::Receiver<Arc<Rules>>,
    /// What each identity has taken of its quotas, by its name. It outlasts a change of the rules.
    taken: Arc<Mutex<BTreeMap<String, Arc<Taken>>>>,
    jwts: Arc<Jwts>,
    /// The token of the console's sampler, which is in no file, and its identity.
    sampler: Option<Arc<(TokenHash, Arc<Identity>)>>,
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
        Self { rules, taken: Arc::default(), jwts: Arc::default(), sampler: None }
    }

    /// Also accepts `token`, with which the server's own console may view all namespaces.
    pub fn with_sampler(self, token: &str) -> Self {
        Self { sampler: Some(Arc::new((hash(token.as_bytes()), Arc::new(Identity::of_sampler())))), ..self }
    }

    /// Accepts the tokens of the issuers that the rules name, and keeps their keys in `folder`. The future follows later changes of the
    /// rules, and never ends. Must be called within a Tokio runtime.
    pub fn follow_issuers(&self, folder: PathBuf) -> impl Future<Output = ()> + use<> {
        let (mut rules, jwts) = (self.rules.clone(), self.jwts.clone());
        let trust = move |rules: &mut watch::Receiver<Arc<Rules>>| {
            let newest = rules.borrow_and_update().clone();
            jwts.keyring.trust(&newest.issuers, Some(&folder));
        };
        trust(&mut rules);
        async move {
            while rules.changed().await.is_ok() {
                trust(&mut rules);
            }
            pending().await
        }
    }

    /// Shares with the other nodes which callers hold leases, until `node` is dropped.
    pub(crate) fn attach(&self, node: &Arc<Handle>) {
        self.jwts.notices.attach(node);
    }

    /// The issuers that the newest rules name.
    pub fn issuers(&self) -> BTreeMap<String, Issuer> {
        self.rules.borrow().issuers.clone()
    }

    /// How the fetches of each issuer's keys have gone.
    pub fn key_fetches(&self) -> Vec<KeyFetches> {
        self.jwts.keyring.fetches()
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
        let taken = match all.get(&identity.account) {
            Some(taken) => taken.clone(),
            None => all.entry(identity.account.clone()).or_default().clone(),
        };
        drop(all);
        Some(Account { identity, taken })
    }

    /// The name of a caller's identity, before its request is read.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, with what is missing; `UNAVAILABLE` if the token's key cannot be fetched.
    pub async fn check(&self, headers: &HeaderMap, certificate: Option<&CertificateNames>) -> Result<String, Status> {
        self.check_call("", headers, certificate).await
    }

    /// The same for a call of the method at `path`, which may take a token that has just lapsed.
    ///
    /// # Errors
    /// As for [`Access::check`].
    pub async fn check_call(
        &self,
        path: &str,
        headers: &HeaderMap,
        certificate: Option<&CertificateNames>,
    ) -> Result<String, Status> {
        self.await_key(path, headers).await;
        let (_, identity) = self.client_of_call(path, headers, certificate)?;
        Ok(identity.name.clone())
    }

    /// Whether a provider's token is refused only because it has expired.
    pub fn has_only_expired(&self, token: &str) -> bool {
        let Proof::Jwt(jwt) = self.proof(token.as_bytes()) else { return false };
        let rules = self.rules.borrow().clone();
        // An expired token that matches no identity has the same cause, but no lifetime.
        matches!(jwt.identity(&rules, &self.jwts.keyring), Err(Cause::Invalid(Invalid::Expired)))
            && jwt.lifetime().is_some()
    }

    /// Whether the caller with this token may operate the things of this name.
    pub fn may_operate(&self, token: &str, namespace: &str, name: &str) -> bool {
        let caller = Authenticated::new(self.clone(), self.proof(token.as_bytes()));
        caller.identity().is_some_and(|identity| identity.may(Verb::Operate, Some(namespace), Some(name)))
    }

    /// Refuses a caller that may not read the metrics.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` or `PERMISSION_DENIED`, with what is missing.
    pub async fn check_metrics(
        &self,
        headers: &HeaderMap,
        certificate: Option<&CertificateNames>,
    ) -> Result<(), Status> {
        if self.rules.borrow().open_metrics {
            return Ok(());
        }
        self.await_key("", headers).await;
        let (client, _) = self.client(headers, certificate)?;
        client.check([Need::everywhere(Verb::View)]).map_err(|denied| Refusal::from(denied).into())
    }

    async fn await_key(&self, path: &str, headers: &HeaderMap) {
        if let Some(caller) = self.caller(headers, None) {
            caller.calling(path).await_key(KEY_WAIT).await;
        }
    }

    /// A caller with its token, or else with its certificate. Nothing is checked yet.
    pub(crate) fn caller(&self, headers: &HeaderMap, certificate: Option<&CertificateNames>) -> Option<Authenticated> {
        let token = headers.get(header::AUTHORIZATION).map(|value| token_in(value.as_bytes()));
        let proof = match token.filter(|token| !token.is_empty()) {
            Some(token) => self.proof(token),
            None => Proof::Certificate(certificate?.0.clone()),
        };
        Some(Authenticated { is_shared: headers.contains_key(SHARED), ..Authenticated::new(self.clone(), proof) })
    }

    fn proof(&self, token: &[u8]) -> Proof {
        if token.len() > TOKEN_BYTES {
            return Proof::TooLarge(token.len());
        }
        let hash = hash(token);
        // A fixed token may have the form of a JWT.
        let rules = is_jwt(token).then(|| self.rules.borrow().clone());
        match rules.filter(|rules| !rules.issuers.is_empty() && rules.of_token(&hash).is_none()) {
            Some(rules) => Proof::Jwt(self.jwts.get(hash, token, &rules)),
            None => Proof::Token(hash),
        }
    }

    /// Finds a caller and its identity.
    pub(crate) fn client(
        &self,
        headers: &HeaderMap,
        certificate: Option<&CertificateNames>,
    ) -> Result<(Authenticated, Arc<Identity>), Refusal> {
        self.client_of_call("", headers, certificate)
    }

    /// The same for a call of the method at `path`.
    pub(crate) fn client_of_call(
        &self,
        path: &str,
        headers: &HeaderMap,
        certificate: Option<&CertificateNames>,
    ) -> Result<(Authenticated, Arc<Identity>), Refusal> {
        let client = self.caller(headers, certificate).ok_or_else(|| self.refusal(NO_TOKEN.to_owned()))?.calling(path);
        let identity = client.admit()?;
        if let Proof::Jwt(jwt) = &client.proof {
            self.jwts.introduce(jwt, &identity);
        }
        Ok((client, identity))
    }

    /// The refusal of a stranger. Its details tell `rail login` where to sign in.
    fn refusal(&self, text: String) -> Refusal {
        let (mut refusal, rules) = (Refusal::unauthenticated(text), self.rules.borrow());
        let mut issuers = rules.issuers.iter();
        if let Some((name, issuer, cli)) = issuers.find_map(|(name, issuer)| Some((name, issuer, issuer.cli.as_ref()?)))
        {
            let details = [
                ("issuer_name", name.clone()),
                ("issuer", issuer.url.clone()),
                ("client_id", cli.client_id.clone()),
                ("scopes", issuer.scopes.join(" ")),
                ("name_claims", issuer.name_claims.join(" ")),
            ];
            refusal.metadata.extend(details.map(|(key, value)| (key.to_owned(), value)));
            refusal.metadata.extend(cli.hints());
        }
        refusal
    }
}

/// The header of a call that concurrent sends share.
const SHARED: &str = "ticketrail-shared";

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
    Jwt(Arc<Jwt>),
    Certificate(Arc<[String]>),
    /// A token of this many bytes, which is not read.
    TooLarge(usize),
}

/// An authenticated client. What it may do is looked up for each request, so a token that is taken back is worth nothing at
/// once, on open streams, too.
#[derive(Debug, Clone)]
pub(crate) struct Authenticated {
    access: Access,
    proof: Proof,
    /// The call that the client is known for, if their number is limited.
    call: Option<Arc<OpenCall>>,
    /// Whether an SDK has merged several calls of its user into this one.
    is_shared: bool,
    /// Whether its call takes a token that has just lapsed.
    grace: Grace,
}

impl Authenticated {
    fn new(access: Access, proof: Proof) -> Self {
        Self { access, proof, call: None, is_shared: false, grace: Grace::Never }
    }

    /// The same client in a call of the method at `path`.
    pub(crate) fn calling(self, path: &str) -> Self {
        if matches!(self.proof, Proof::Jwt(_)) { Self { grace: Grace::of_method(path), ..self } } else { self }
    }

    /// The observer of its calls, which passes everything on to `next`.
    pub(crate) fn observer(&self, identity: &Identity, next: Option<Observer>) -> Option<Observer> {
        let Proof::Jwt(_) = &self.proof else { return next };
        Some(holders::observer(self.access.jwts.clone(), holders::holder(identity), next))
    }

    /// The client's identity, if the newest rules still have it.
    pub(crate) fn identity(&self) -> Option<Arc<Identity>> {
        let Access { rules, sampler, .. } = &self.access;
        match &self.proof {
            Proof::Token(hash) => {
                let sampler =
                    || sampler.as_deref().filter(|(own, _)| own == hash).map(|(_, identity)| identity.clone());
                rules.borrow().of_token(hash).or_else(sampler)
            }
            Proof::Jwt(jwt) => self.identity_of(jwt, self.grace).ok(),
            Proof::TooLarge(_) => None,
            Proof::Certificate(names) => names.iter().find_map(|name| rules.borrow().of_certificate(name)),
        }
    }

    fn rules(&self) -> Arc<Rules> {
        self.access.rules.borrow().clone()
    }

    fn identity_of(&self, jwt: &Jwt, grace: Grace) -> Result<Arc<Identity>, Cause> {
        let identity = jwt.identity(&self.rules(), &self.access.jwts.keyring);
        let has_grace = |caller: &Arc<Identity>| {
            grace == Grace::Always || (grace == Grace::WithLease && self.access.jwts.holds_lease(caller))
        };
        identity.or_else(|cause| jwt.identity_in_grace().filter(has_grace).ok_or(cause))
    }

    /// Its identity, or the refusal of its call, which must not repeat the token. For a JWT, the log is told too.
    pub(crate) fn admit(&self) -> Result<Arc<Identity>, Refusal> {
        const UNKNOWN: &str = "expected a token that the server knows, but this one is unknown or was revoked";
        if let Some(identity) = self.identity() {
            return Ok(identity);
        }
        Err(self.access.refusal(match &self.proof {
            Proof::Token(_) if self.rules().issuers.is_empty() => UNKNOWN.to_owned(),
            Proof::Token(_) => format!("{UNKNOWN}; a token of an identity provider must be a JWT"),
            Proof::Jwt(jwt) => match self.identity_of(jwt, self.grace) {
                // Its key has just arrived.
                Ok(identity) => return Ok(identity),
                Err(Cause::Invalid(outage @ Invalid::NoKeys(_))) => return Err(Refusal::keys_outage(outage.to_string())),
                Err(cause) => {
                    self.access.jwts.log(&cause);
                    // A provider may sign with a key before it publishes it, even under the old key's id. The client's previous
                    // token may still work.
                    if matches!(cause, Cause::Invalid(Invalid::UnknownKey(_) | Invalid::Signature(_))) {
                        return Err(self.access.refusal(cause.to_string()).for_missing_key());
                    }
                    cause.to_string()
                }
            },
            Proof::Certificate(names) => {
                format!("expected a token, or a certificate for a name that the server knows, but yours has {names:?}")
            }
            Proof::TooLarge(bytes) => format!(
                "expected a token of at most {TOKEN_BYTES} bytes, but this one is too large, with {bytes}; have the provider put fewer \
                 groups or roles into it"
            ),
        }))
    }

    /// Its identity, in a call that has begun.
    fn known(&self) -> Result<Arc<Identity>, Denied> {
        let denied = if matches!(self.proof, Proof::Jwt(_)) { Denied::Token } else { Denied::Permission };
        self.admit().map_err(|refusal| denied(refusal.message))
    }

    /// What helps if it lacks a permission.
    fn remedy(&self) -> &'static str {
        let has_overage = matches!(&self.proof, Proof::Jwt(jwt) if jwt.has_overage());
        if has_overage { OVERAGE } else { "an administrator can add it to the access file" }
    }

    /// Ends once it has no identity.
    pub(crate) async fn refused(&self) -> Refusal {
        loop {
            let changed = self.rules_changed();
            if let Err(refusal) = self.admit() {
                return refusal;
            }
            changed.await;
        }
    }

    /// How long a gRPC call with this timeout may wait for a key. Its client must learn of an outage in time.
    pub(crate) fn key_wait(&self, timeout: Option<Duration>) -> Duration {
        let most = if self.grace == Grace::Always { LEASE_KEY_WAIT } else { KEY_WAIT };
        timeout.map_or(most, |timeout| most.min(timeout / 2))
    }

    /// Waits up to `most` to learn whether it holds a lease, if its grace may depend on that.
    async fn find_leases(&self, most: Duration) {
        if let Proof::Jwt(jwt) = &self.proof
            && self.grace != Grace::Never
        {
            // Brings the verdict up to date.
            self.identity();
            // Without an answer, the last one counts.
            let _ = timeout(most, Box::pin(self.access.jwts.find_leases(jwt))).await;
        }
    }

    /// Waits up to `most` if its token has a key that is not fetched yet, and half as long for its leases.
    pub(crate) async fn await_key(&self, most: Duration) {
        self.find_leases(most / 2).await;
        if let Proof::Jwt(jwt) = &self.proof
            && self.identity().is_none()
        {
            jwt.await_key(&self.access.jwts.keyring, most).await;
        }
    }

    /// How long its token is still valid. `None`: it does not expire, or is not valid.
    pub(crate) fn lifetime(&self) -> Option<Duration> {
        let Proof::Jwt(jwt) = &self.proof else { return None };
        // The verdict may be from before its key was fetched.
        self.identity();
        jwt.lifetime()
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
        let identity = self.known()?;
        for need in needs {
            if !identity.may(need.verb, need.namespace, need.name) {
                return Err(Denied::Permission(format!(
                    "expected an identity that may {} {need}, but {:?} may not; {}",
                    need.verb,
                    identity.name,
                    self.remedy()
                )));
            }
        }
        Ok(())
    }
}

impl Guard for Authenticated {
    fn change(&self, command: &Command) -> Result<(), Denied> {
        if let Proof::Jwt(jwt) = &self.proof
            && self.grace != Grace::Never
            && self.identity_of(jwt, Grace::Never).is_err()
        {
            self.identity_of(jwt, Grace::of_command(command)).map_err(|cause| Denied::Token(cause.to_string()))?;
        }
        self.check(needs::of_command(command)?)
    }

    fn read(&self, query: &Query) -> Result<(), Denied> {
        self.check(needs::of_query(query)?)
    }

    fn read_part(&self, query: &Query) -> Result<Scope, Denied> {
        lists::scope(self, query)
    }

    fn change_message(&self, queue: &QueueRef) -> Result<(), Denied> {
        self.known()?;
        // The caller knows only the message's id. So the usual text would tell where the message is.
        self.check([Need::new(Verb::Send, &queue.namespace, &queue.name)]).map_err(|_| {
            Denied::Permission(
                "expected a message in a queue that you may send to, but this one is in another queue".to_owned(),
            )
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
        let (mut keys, lifetime) = (self.access.jwts.keyring.changes(), self.grace.next_check(self.lifetime()));
        let client = (self.grace == Grace::WithLease).then(|| self.clone());
        Box::pin(async move {
            tokio::select! {
                Ok(()) = rules.changed() => {}
                Ok(()) = keys.changed(), if lifetime.is_some() => {}
                () = async { sleep(lifetime.unwrap_or_default()).await }, if lifetime.is_some() => {}
                // Without a sender, the rules never change.
                else => pending().await,
            }
            if let Some(client) = client {
                client.find_leases(LEASE_KEY_WAIT).await;
            }
        })
    }

    fn take_change(&self, command: &Command, now: Instant) -> Result<(), OverQuota> {
        self.take(|account| account.take_change(command, self.is_shared, now))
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
        Err(Denied::Permission(NO_TOKEN.to_owned()))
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
