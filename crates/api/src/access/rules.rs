//! The identities, with their tokens, certificates, permissions and quotas.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ticketrail_core::query::{Kind, Names, Scope};
use ticketrail_oidc::{Issuer, Verified};

use super::claims::ClaimRule;
use super::quota::Quotas;
use crate::convert::field::DEFAULT_NAMESPACE;

/// What one may do to the things of a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    /// List and show: names, settings, counts and states, but no contents of messages.
    View,
    /// See the contents of messages and of kept events, and the input and the outputs of sagas.
    Read,
    /// Enqueue messages, publish events, start sagas; cancel them, and reschedule messages.
    Send,
    /// Receive messages and settle them, complete steps of sagas, hold singletons.
    Receive,
    /// Pause, resume, close, purge, redrive, discard, replay, trigger, retry, and open or close breakers.
    Operate,
    /// Create, change and delete queues, topics, schedules, definitions of sagas, dependencies, and defaults of namespaces.
    Configure,
    /// Change the membership of the cluster.
    Admin,
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verb::View => "view",
            Verb::Read => "read",
            Verb::Send => "send",
            Verb::Receive => "receive",
            Verb::Operate => "operate",
            Verb::Configure => "configure",
            Verb::Admin => "admin",
        })
    }
}

/// The SHA-256 of a token. A token is long and random, so its hash does not reveal it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize)]
#[serde(try_from = "String")]
pub struct TokenHash(pub(super) [u8; 32]);

impl FromStr for TokenHash {
    type Err = String;

    /// Reads `sha256:` and 64 hexadecimal digits.
    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            // The error does not repeat the text: it may be a token, written here in place of its hash.
            "expected the hash of a token, such as sha256: and 64 hexadecimal digits, but got something else; `rail token` prints a \
             token with its hash"
                .to_owned()
        };
        let digits = text.strip_prefix("sha256:").filter(|digits| digits.len() == 64).ok_or_else(wrong)?;
        let mut bytes = [0; 32];
        base16ct::mixed::decode(digits, &mut bytes).map_err(|_| wrong())?;
        Ok(Self(bytes))
    }
}

impl TryFrom<String> for TokenHash {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// Verbs that an identity may use on the things of these names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Permission {
    /// The verbs.
    pub verbs: Vec<Verb>,
    /// The namespace; `*`: all.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The names of queues, topics, schedules, definitions of sagas, dependencies and singletons: one name, or the beginning of names
    /// and a `*`.
    #[serde(default = "all")]
    pub names: String,
}

fn default_namespace() -> String {
    DEFAULT_NAMESPACE.to_owned()
}

fn all() -> String {
    "*".to_owned()
}

impl Permission {
    /// `name`: `None` stands for all names of the namespace, and `namespace`: `None` for all namespaces.
    fn covers(&self, verb: Verb, namespace: Option<&str>, name: Option<&str>) -> bool {
        let in_namespace = self.namespace == "*" || namespace == Some(self.namespace.as_str());
        let in_names = match (self.names.strip_suffix('*'), name) {
            (Some(""), _) => true,
            (Some(start), Some(name)) => name.starts_with(start),
            (None, Some(name)) => name == self.names,
            (_, None) => false,
        };
        self.verbs.contains(&verb) && in_namespace && in_names
    }

    /// The same names, as the state counts them.
    fn to_names(&self) -> Names {
        let namespace = (self.namespace != "*").then(|| self.namespace.clone());
        let (text, and_longer) = self.names.strip_suffix('*').map_or((&*self.names, false), |start| (start, true));
        Names { namespace, text: text.to_owned(), and_longer }
    }
}

/// A person or a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Its name, as the log has it.
    pub name: String,
    /// All that it may do.
    pub allow: Vec<Permission>,
    /// How much it may take.
    pub quotas: Arc<Quotas>,
    /// The identity in the file whose quotas those are. All who have it by their claims share them.
    pub(super) account: String,
    /// The further identities in the file that its claims match.
    pub(super) further: Vec<String>,
}

impl Identity {
    /// The server's own console, when it samples the queues for its charts.
    pub(super) fn of_sampler() -> Self {
        let allow = vec![Permission { verbs: vec![Verb::View], namespace: all(), names: all() }];
        Self { name: "console".to_owned(), allow, quotas: Arc::default(), account: String::new(), further: Vec::new() }
    }

    /// The names under which it may create things of this kind. A message creates its queue.
    pub(super) fn may_create(&self, kind: Kind) -> Vec<Names> {
        let verbs: &[Verb] = match kind {
            Kind::Queue => &[Verb::Configure, Verb::Send],
            Kind::Singleton => &[Verb::Receive],
            Kind::Topic | Kind::Schedule | Kind::SagaDefinition | Kind::Dependency => &[Verb::Configure],
        };
        let allowed = self.allow.iter().filter(|permission| verbs.iter().any(|verb| permission.verbs.contains(verb)));
        allowed.map(Permission::to_names).collect()
    }

    /// The names on which it has any of these verbs.
    pub(super) fn scope(&self, verbs: &[Verb]) -> Scope {
        let allowed = self.allow.iter().filter(|permission| verbs.iter().any(|verb| permission.verbs.contains(verb)));
        Scope::of(allowed.map(Permission::to_names).collect())
    }

    /// Whether it may operate anything, as people do.
    pub(crate) fn is_operator(&self) -> bool {
        self.allow.iter().any(|permission| permission.verbs.contains(&Verb::Operate))
    }

    /// Whether it may use `verb` on this name. `name`: `None` stands for all names of the namespace, and `namespace`: `None` for
    /// all namespaces.
    pub fn may(&self, verb: Verb, namespace: Option<&str>, name: Option<&str>) -> bool {
        self.allow.iter().any(|permission| permission.covers(verb, namespace, name))
    }
}

/// All identities. What they do not allow is denied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "File")]
pub struct Rules {
    tokens: HashMap<TokenHash, Arc<Identity>>,
    certificates: HashMap<String, Arc<Identity>>,
    /// In the order of the identities' names.
    pub(super) by_claims: Vec<(Vec<ClaimRule>, Arc<Identity>)>,
    pub(super) issuers: BTreeMap<String, Issuer>,
    /// Whether everybody may read the metrics, which have the names of all queues.
    pub(super) open_metrics: bool,
}

/// The rules as people write them.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    open_metrics: bool,
    /// For each identity without quotas of its own.
    #[serde(default)]
    quotas: Quotas,
    #[serde(default)]
    issuers: BTreeMap<String, Issuer>,
    #[serde(default)]
    identities: BTreeMap<String, Entry>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    /// Two while one replaces the other.
    #[serde(default)]
    tokens: Vec<TokenHash>,
    /// DNS names and URIs of client certificates.
    #[serde(default)]
    certificates: Vec<String>,
    /// A token of an issuer must meet one of them.
    #[serde(default)]
    claims: Vec<ClaimRule>,
    #[serde(default)]
    allow: Vec<Permission>,
    quotas: Option<Quotas>,
}

impl TryFrom<File> for Rules {
    type Error = String;

    fn try_from(file: File) -> Result<Self, String> {
        if file.identities.is_empty() {
            return Err(
                "expected an identity, as [identities.NAME], but there is none: nobody could do anything".to_owned()
            );
        }
        check_issuers(&file.issuers)?;
        let mut rules = Rules { open_metrics: file.open_metrics, issuers: file.issuers, ..Rules::default() };
        let for_others = Arc::new(file.quotas.stated_in("quotas".to_owned()));
        for (name, Entry { tokens, certificates, claims, allow, quotas }) in file.identities {
            if let Some(ClaimRule { issuer, .. }) = claims.iter().find(|rule| !rules.issuers.contains_key(&rule.issuer))
            {
                return Err(format!(
                    "identities.{name}.claims: expected [issuers.{issuer}] in this file, but there is none"
                ));
            }
            for Permission { namespace, names, .. } in &allow {
                if names.strip_suffix('*').unwrap_or(names).contains('*') || names.is_empty() {
                    return Err(format!(
                        "identities.{name}: expected names to be one name, or the beginning of names and a *, but it is {names:?}"
                    ));
                }
                if namespace != "*" && (namespace.contains('*') || namespace.is_empty()) {
                    return Err(format!(
                        "identities.{name}: expected namespace to be one namespace, or * for all, but it is {namespace:?}"
                    ));
                }
            }
            let quotas = match quotas {
                Some(own) => Arc::new(own.stated_in(format!("identities.{name}.quotas"))),
                None => for_others.clone(),
            };
            let identity = Arc::new(Identity { account: name.clone(), name, allow, quotas, further: Vec::new() });
            if !claims.is_empty() {
                rules.by_claims.push((claims, identity.clone()));
            }
            let shared = |other: Arc<Identity>| {
                Err(format!(
                    "expected each token and each certificate once, but {:?} and {:?} share one",
                    other.name, identity.name
                ))
            };
            for token in tokens {
                rules.tokens.insert(token, identity.clone()).map_or(Ok(()), shared)?;
            }
            for certificate in certificates {
                rules.certificates.insert(certificate, identity.clone()).map_or(Ok(()), shared)?;
            }
        }
        Ok(rules)
    }
}

fn check_issuers(issuers: &BTreeMap<String, Issuer>) -> Result<(), String> {
    for (name, issuer) in issuers {
        // The name is that of a file, and comes before the colon in a caller's name.
        if !(1..=64).contains(&name.len())
            || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
        {
            return Err(format!("issuers: expected a name of 1 to 64 of A-Z a-z 0-9 _ -, but got {name:?}"));
        }
        issuer.check().map_err(|wrong| format!("issuers.{name}.{wrong}"))?;
        for (other_name, other) in issuers.iter().take_while(|(other, _)| *other != name) {
            if other.url == issuer.url {
                return Err(format!("issuers.{name}.url: expected each URL once, but issuers.{other_name} has it too"));
            }
            if other.cli.is_some() && issuer.cli.is_some() {
                return Err(format!(
                    "issuers.{name}.cli: expected one issuer for `rail login`, but issuers.{other_name} is one too"
                ));
            }
        }
    }
    Ok(())
}

impl Rules {
    /// The caller that a valid token names. It may do what any identity with its claims may, and has the quotas of the first.
    pub(super) fn of_claims(&self, token: &Verified) -> Option<Arc<Identity>> {
        let matching = self.by_claims.iter().filter(|(rules, _)| rules.iter().any(|rule| rule.matches(token)));
        let mut matching = matching.map(|(_, identity)| identity);
        let mut caller = Identity::clone(matching.next()?);
        caller.name = format!("{}:{}", token.issuer, token.name);
        for identity in matching {
            caller.allow.extend_from_slice(&identity.allow);
            caller.further.push(identity.name.clone());
        }
        Some(Arc::new(caller))
    }

    /// The identity that has a token with this hash.
    pub(super) fn of_token(&self, token: &TokenHash) -> Option<Arc<Identity>> {
        self.tokens.get(token).cloned()
    }

    /// The identity that has a certificate for this name. Names must match exactly.
    pub(super) fn of_certificate(&self, name: &str) -> Option<Arc<Identity>> {
        self.certificates.get(name).cloned()
    }
}
