//! Row-level security, under which a full outbox can look empty.
//!
//! A policy's text does not tell whether it hides anything from this role. A query's plan does: it counts the rows that were left out.

use serde_json::Value;
use tokio_postgres::types::{FromSql, Type};

use crate::Error;
use crate::session::Transaction;

/// For each right, how a query on the newest rows ends, and how one on the whole table does. A lock brings in the policies for updates,
/// and this one blocks no relay.
const PROBES: [(&str, &str, &str); 2] = [("SELECT", "LIMIT 10000", ""), ("UPDATE", LOCKED, LOCKED)];
const LOCKED: &str = "LIMIT 100 FOR KEY SHARE SKIP LOCKED";

/// Fails if policies keep the role from using one of these rights on some of the newest rows.
pub(super) async fn check_policies(transaction: &Transaction<'_>, rights: &[&str]) -> Result<(), Error> {
    let limited = "SELECT quote_ident(current_user) WHERE row_security_active('ticketrail_outbox')";
    let Some(row) = transaction.query(limited, &[]).await?.pop() else { return Ok(()) };
    let role: String = row.try_get(0)?;
    for (right, newest, whole) in PROBES.iter().filter(|(right, ..)| rights.contains(right)) {
        let mut plan = explain(transaction, &format!("ORDER BY id DESC {newest}")).await?;
        // An index skips rows without counting them, and a sample uses none.
        if has_node(&plan, |node| node["Index Cond"].is_string()) {
            plan = explain(transaction, &format!("TABLESAMPLE SYSTEM (100) {whole}")).await?;
        }
        if has_node(&plan, hides_rows) {
            let got = format!(
                "{role}, whose {right} is limited by row-level security; as the owner of the table, exempt it from any \
                 restrictive policy, and run: CREATE POLICY ticketrail ON ticketrail_outbox TO {role} USING (true)"
            );
            return Err(Error::Config { expected: "a role that reaches every row of ticketrail_outbox", got });
        }
    }
    Ok(())
}

/// Runs a query whose only conditions are those of the policies.
async fn explain(transaction: &Transaction<'_>, clauses: &str) -> Result<Value, Error> {
    let sql = format!("EXPLAIN (ANALYZE, TIMING off, FORMAT json) SELECT FROM ticketrail_outbox {clauses}");
    // The rows of a pruned partition are not counted.
    transaction.run("SET LOCAL enable_partition_pruning = off").await?;
    let Plan(plan) = transaction.one(&sql, &[]).await?.try_get(0)?;
    transaction.run("SET LOCAL enable_partition_pruning TO DEFAULT").await.map(|()| plan)
}

fn hides_rows(node: &Value) -> bool {
    node["One-Time Filter"] == "false" || node["Rows Removed by Filter"].as_f64().is_some_and(|rows| rows > 0.0)
}

/// Whether a node passes the test, apart from those of a policy's own subqueries.
fn has_node(node: &Value, test: fn(&Value) -> bool) -> bool {
    let is_input = |child: &&Value| !matches!(child["Parent Relationship"].as_str(), Some("InitPlan" | "SubPlan"));
    test(node) || node["Plans"].as_array().into_iter().flatten().filter(is_input).any(|child| has_node(child, test))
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
