//! Tells a database that is out of order from a statement that is wrong.

/// The beginnings of the SQLSTATEs that no message is to blame for. All SDKs have this table. It lacks 53200 and 53400, since one
/// statement can use up the locks, the memory or the temporary files, and would do so at each attempt.
const OUTAGES: [&str; 8] = ["080", "25006", "530", "531", "533", "57P", "58", "XX"];

pub(super) fn is_outage(sqlstate: &str) -> bool {
    sqlstate.len() == 5 && OUTAGES.iter().any(|outage| sqlstate.starts_with(outage))
}
