//! The connection parameters of libpq 18: their variables, and the values that each one takes here.

use crate::Error;

/// One parameter.
#[derive(Debug)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    /// Empty: it has none.
    pub(crate) variable: &'static str,
    kind: Kind,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Text,
    /// Any bytes, which are never shown.
    Secret,
    Number,
    /// The choices as an error lists them: `a, b or c`.
    OneOf(&'static str),
    /// As `OneOf`, in any case, or empty. It leaves out what libpq supports and this crate does not.
    Loosely(&'static str),
    /// Only an empty value will do. The text says what to use in its place.
    Unsupported(&'static str),
}

use Kind::{Loosely, Number, OneOf, Secret, Text, Unsupported};

const TLS_VERSION: Kind = Loosely("TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3");
const FLAG: Kind = Loosely("0 or 1");
const LOGIN: Kind = Unsupported("a password or a client certificate");

const fn parameter(name: &'static str, variable: &'static str, kind: Kind) -> Parameter {
    Parameter { name, variable, kind }
}

pub(crate) const PARAMETERS: &[Parameter] = &[
    parameter("service", "PGSERVICE", Text),
    parameter("servicefile", "PGSERVICEFILE", Text),
    parameter("host", "PGHOST", Text),
    parameter("hostaddr", "PGHOSTADDR", Text),
    parameter("port", "PGPORT", Text),
    parameter("dbname", "PGDATABASE", Text),
    parameter("user", "PGUSER", Text),
    parameter("password", "PGPASSWORD", Secret),
    parameter("passfile", "PGPASSFILE", Text),
    parameter("channel_binding", "PGCHANNELBINDING", OneOf("disable, prefer or require")),
    parameter("options", "PGOPTIONS", Text),
    parameter("application_name", "PGAPPNAME", Text),
    parameter("fallback_application_name", "", Text),
    parameter("client_encoding", "PGCLIENTENCODING", Loosely("UTF8, UTF-8, unicode or auto")),
    parameter("connect_timeout", "PGCONNECT_TIMEOUT", Number),
    parameter("keepalives", "", Number),
    parameter("keepalives_idle", "", Number),
    parameter("keepalives_interval", "", Number),
    parameter("keepalives_count", "", Number),
    parameter("tcp_user_timeout", "", Number),
    parameter(
        "target_session_attrs",
        "PGTARGETSESSIONATTRS",
        OneOf("any, read-write, read-only, primary, standby or prefer-standby"),
    ),
    parameter("load_balance_hosts", "PGLOADBALANCEHOSTS", OneOf("disable or random")),
    parameter("sslmode", "PGSSLMODE", OneOf("disable, allow, prefer, require, verify-ca or verify-full")),
    parameter("sslnegotiation", "PGSSLNEGOTIATION", OneOf("postgres or direct")),
    parameter("sslrootcert", "PGSSLROOTCERT", Text),
    parameter("sslcrl", "PGSSLCRL", Text),
    parameter("sslcrldir", "PGSSLCRLDIR", Text),
    parameter("sslcert", "PGSSLCERT", Text),
    parameter("sslkey", "PGSSLKEY", Text),
    // It counts only for an encrypted key, which is refused when it is read.
    parameter("sslpassword", "", Secret),
    parameter("sslcertmode", "PGSSLCERTMODE", OneOf("disable or allow")),
    parameter("sslsni", "PGSSLSNI", FLAG),
    // A wish that a server is free to decline, as each one does since version 14.
    parameter("sslcompression", "PGSSLCOMPRESSION", FLAG),
    parameter("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", TLS_VERSION),
    parameter("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Loosely("TLSv1.2 or TLSv1.3")),
    parameter("min_protocol_version", "PGMINPROTOCOLVERSION", OneOf("3.0")),
    parameter("max_protocol_version", "PGMAXPROTOCOLVERSION", OneOf("3.0, 3.2 or latest")),
    parameter("replication", "", Loosely("false, off, no or 0")),
    parameter("gssencmode", "PGGSSENCMODE", OneOf("disable or prefer")),
    // These three count only if the server asks for GSSAPI, which is refused then.
    parameter("krbsrvname", "PGKRBSRVNAME", Text),
    parameter("gsslib", "PGGSSLIB", Text),
    parameter("gssdelegation", "PGGSSDELEGATION", FLAG),
    // It counts only for a socket, and is refused where one is named.
    parameter("requirepeer", "PGREQUIREPEER", Text),
    parameter("require_auth", "PGREQUIREAUTH", Unsupported("channel_binding=require or sslmode=verify-full")),
    parameter("sslkeylogfile", "", Unsupported("no log of TLS keys")),
    parameter("scram_client_key", "", LOGIN),
    parameter("scram_server_key", "", LOGIN),
    parameter("oauth_issuer", "", LOGIN),
    parameter("oauth_client_id", "", LOGIN),
    parameter("oauth_client_secret", "", LOGIN),
    parameter("oauth_scope", "", LOGIN),
];

impl Parameter {
    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        PARAMETERS.iter().find(|parameter| parameter.name == name)
    }

    /// Whether it takes this value. `origin`: where the value is from, such as `PGSSLMODE`.
    pub(crate) fn check(&self, value: &[u8], origin: &str) -> Result<(), Error> {
        let name = self.name;
        if value.contains(&0) {
            return Err(Error::invalid("a value without a zero byte", format!("one for {name} in {origin}")));
        }
        let text = match (self.kind, str::from_utf8(value)) {
            (Secret, _) => return Ok(()),
            (_, Ok(text)) => text,
            (_, Err(_)) => return Err(Error::invalid("UTF-8", format!("other bytes for {name} in {origin}"))),
        };
        let choices = |list: &'static str| list.split([',', ' ']).filter(|word| !matches!(*word, "" | "or"));
        let expected = match self.kind {
            Number if text.trim().parse::<i32>().is_err() => "a whole number",
            OneOf(list) if !choices(list).any(|choice| choice == text) => list,
            Loosely(list) if !text.is_empty() && !choices(list).any(|choice| choice.eq_ignore_ascii_case(text)) => list,
            Unsupported(other) if !text.is_empty() => {
                return Err(Error::invalid(other, format!("{name} in {origin}, which is not supported")));
            }
            Text | Secret | Number | OneOf(_) | Loosely(_) | Unsupported(_) => return Ok(()),
        };
        // After a wrong separator, the rest of the text is in the value, and a password with it.
        let is_word = text.len() <= 20 && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        let got = if is_word { format!("{name}={text}") } else { format!("another value of {name}") };
        Err(Error::invalid(expected, format!("{got} in {origin}, which is not supported")))
    }
}
