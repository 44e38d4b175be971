//! Row-level security, under which a full outbox can look empty.
//!
//! A policy's text does not tell whether it hides anything from this role. A query's plan does: it counts the rows that were left out.

use serde_json::Value;
use tokio_postgres::types::{FromSql, Type};

use crate::Error;
use crate::session::Transaction;

/// For each right, a query whose only filter is that of the policies. The second one does not run, since it would lock rows.
const PROBES: [(&str, &str); 2] = [
    ("SELECT", "EXPLAIN (ANALYZE, TIMING off, FORMAT json) SELECT FROM ticketrail_outbox ORDER BY id DESC LIMIT 10000"),
    ("UPDATE", "EXPLAIN (FORMAT json) SELECT FROM ticketrail_outbox FOR UPDATE"),
];

/// Fails if policies hide any of the newest rows from the role, or leave it no row for one of these rights.
pub(super) async fn check_policies(transaction: &Transaction<'_>, rights: &[&str]) -> Result<(), Error> {
    let limited = "SELECT quote_ident(current_user) WHERE row_security_active('ticketrail_outbox')";
    let Some(row) = transaction.query(limited, &[]).await?.pop() else { return Ok(()) };
    let role: String = row.try_get(0)?;
    for (right, probe) in PROBES.iter().filter(|(right, _)| rights.contains(right)) {
        let Plan(plan) = transaction.one(probe, &[]).await?.try_get(0)?;
        if hides_rows(&plan) {
            let got = format!(
                "{role}, whose {right} is limited by row-level security; as the owner of the table, exempt it from any \
                 restrictive policy, and run: CREATE POLICY ticketrail ON ticketrail_outbox TO {role} USING (true)"
            );
            return Err(Error::Config { expected: "a role that reaches every row of ticketrail_outbox", got });
        }
    }
    Ok(())
}

fn hides_rows(node: &Value) -> bool {
    // The filters of a policy's own subqueries do not count.
    let is_input = |child: &&Value| !matches!(child["Parent Relationship"].as_str(), Some("InitPlan" | "SubPlan"));
    node["One-Time Filter"] == "false"
        || node["Rows Removed by Filter"].as_f64().is_some_and(|rows| rows > 0.0)
        || node["Plans"].as_array().into_iter().flatten().filter(is_input).any(hides_rows)
}

/// The top node in the output of `EXPLAIN`.
struct Plan(Value);

impl FromSql<'_> for Plan {
    fn from_sql(_: &Type, raw: &[u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        let mut output: Value = serde_json::from_slice(raw)?;
        Ok(Self(output.pointer_mut("/0/Plan").ok_or("expected a plan")?.take()))
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::JSON
    }
}
