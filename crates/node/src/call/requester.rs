//! Whom a call counts for, in all limits that are shared out among clients.

use std::net::IpAddr;
use std::sync::Arc;

use ticketrail_core::share_of;

/// A client's identity if it has proven one, or else its address. Behind a proxy, only identities tell clients apart.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Requester(Known);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Known {
    Identity(Arc<str>),
    Network(IpAddr),
}

impl Requester {
    /// All clients with this identity, wherever they call from.
    pub fn identity(name: &str) -> Self {
        Self(Known::Identity(name.into()))
    }

    /// All clients without an identity in the [`network`] of this address.
    pub fn at(address: IpAddr) -> Self {
        Self(Known::Network(network(address)))
    }

    /// Its share of the sessions, of the outcomes and of the log.
    pub(crate) fn share(&self) -> u32 {
        match &self.0 {
            // The prefix is longer than the bytes of any address.
            Known::Identity(name) => share_of(&[b"identity ", name.as_bytes()].concat()),
            Known::Network(IpAddr::V4(address)) => share_of(&address.octets()),
            Known::Network(IpAddr::V6(address)) => share_of(&(address.to_bits() >> 64).to_be_bytes()),
        }
    }
}

/// What counts as one address: an IPv4 address, also in its IPv6 form, or the /64 network of an IPv6 address. A customer with IPv6
/// has a whole network of addresses.
pub fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_is_one_of_ipv4_or_a_network_of_ipv6() {
        let at = |address: &str| Requester::at(address.parse().expect("an address"));
        for (one, same, other) in
            [("10.0.0.1", "::ffff:10.0.0.1", "::ffff:10.0.0.2"), ("2001:db8::1", "2001:db8::9:2", "2001:db8:0:1::1")]
        {
            assert_eq!((at(one), at(one).share()), (at(same), at(same).share()));
            assert!(at(one) != at(other) && at(one).share() != at(other).share());
        }
        assert_ne!(Requester::identity("10.0.0.1"), at("10.0.0.1"));
        assert_ne!(Requester::identity("shop").share(), Requester::identity("kitchen").share());
    }
}
