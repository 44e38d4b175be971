//! The public keys of a provider (RFC 7517).

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Expiry, GRACE};

/// A set of keys as the provider has written it. One key of an unknown kind must not spoil the others.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct KeySet {
    keys: Vec<Value>,
}

/// The keys that a provider no longer lists, each with the time at which this node learned of that.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Withdrawn(Vec<(Value, Expiry)>);

impl Withdrawn {
    /// Records that the set `new` replaces `old`.
    pub(crate) fn record(&mut self, old: &KeySet, new: &KeySet) {
        self.0.extend(old.keys.iter().map(|key| (key.clone(), Expiry::now())));
        self.0.retain(|(key, at)| at.elapsed() < GRACE && !new.keys.contains(key));
    }

    /// Each key whose grace still lasts, the latest first.
    pub(crate) fn recent(&self) -> impl Iterator<Item = (Keys, Expiry)> {
        let recent = self.0.iter().rev().filter(|(_, at)| at.elapsed() < GRACE);
        recent.map(|(key, at)| (Keys::new(KeySet { keys: vec![key.clone()] }), *at))
    }
}

/// The keys for signatures in a set.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    pub(crate) set: KeySet,
    usable: Vec<Key>,
}

#[derive(Debug)]
pub(crate) struct Key {
    id: Option<String>,
    /// The only algorithm that it is for.
    algorithm: Option<String>,
    pub(crate) public: DecodingKey,
}

impl Key {
    fn read(value: &Value) -> Option<Self> {
        let text = |name: &str| value.get(name).and_then(Value::as_str).map(str::to_owned);
        let mut public = DecodingKey::from_jwk(&Jwk::deserialize(value).ok()?).ok()?;
        if let DecodingKeyKind::RsaModulusExponent { n, e } = public.kind() {
            // Some providers write a number with a zero byte in front, which AWS-LC refuses.
            let [n, e] = [n, e].map(|number| Vec::from_iter(number.iter().copied().skip_while(|byte| *byte == 0)));
            public = DecodingKey::from_rsa_raw_components(&n, &e);
        }
        let signs = text("use").is_none_or(|purpose| purpose == "sig") && public.family() != AlgorithmFamily::Hmac;
        signs.then(|| Self { id: text("kid"), algorithm: text("alg"), public })
    }

    pub(crate) fn is_for(&self, algorithm: Algorithm) -> bool {
        self.public.family() == algorithm.family()
            && self.algorithm.as_ref().is_none_or(|only| only.parse().is_ok_and(|only: Algorithm| only == algorithm))
    }
}

impl Keys {
    pub(crate) fn new(set: KeySet) -> Self {
        Self { usable: set.keys.iter().filter_map(Key::read).collect(), set }
    }

    pub(crate) fn len(&self) -> usize {
        self.usable.len()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> {
        self.usable.iter().filter_map(|key| key.id.as_deref())
    }

    /// The keys with this id; all, for a token that names none.
    pub(crate) fn named<'k>(&'k self, id: Option<&'k str>) -> impl Iterator<Item = &'k Key> {
        self.usable.iter().filter(move |key| id.is_none() || key.id.as_deref() == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_rsa_key_may_have_zero_bytes_in_front_of_its_numbers() {
        let key = Key::read(&serde_json::json!({ "kty": "RSA", "n": "AP8A", "e": "AAEAAQ" })).expect("a key");
        let DecodingKeyKind::RsaModulusExponent { n, e } = key.public.kind() else { panic!("not an RSA key") };
        assert_eq!((n.as_slice(), e.as_slice()), ([255, 0].as_slice(), [1, 0, 1].as_slice()));
    }
}
