//! Tells a database that is out of order from a statement that is wrong.

/// The beginnings of the SQLSTATEs that no message is to blame for. All SDKs have this table.
const OUTAGES: [&str; 6] = ["080", "25006", "53", "57P", "58", "XX"];

pub(super) fn is_outage(sqlstate: &str) -> bool {
    sqlstate.len() == 5 && OUTAGES.iter().any(|outage| sqlstate.starts_with(outage))
}
