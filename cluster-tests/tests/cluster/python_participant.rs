//! The worker in plain Python, `docs/examples/participant.py`, takes part in sagas of a real server.

#![expect(clippy::await_holding_lock, reason = "each test has a runtime of its own, and takes its turn first")]

use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_client::Client;
use ticketrail_client::saga::{Definition, Migration, Phase, Saga, Step};
use ticketrail_cluster_tests::paths::{installed, repository};
use ticketrail_cluster_tests::server::Server;

use crate::turns;

/// Ends with the test.
struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        // It never ends by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_worker_in_plain_python_keeps_the_contract() -> anyhow::Result<()> {
    let _alone = turns::alone();
    let python = installed("conda/bin/python3")?;
    let dir = tempfile::tempdir()?;
    let server = Server::start(dir.path(), &[])?;
    let client = Client::builder().address(server.url()).connect()?;
    let definition = Definition::new("order")
        .step(Step::queue("reserve", "stock.reserve").undo("stock.release"))
        .step(Step::signal("pay"))
        .step(Step::instant("confirm").pivot())
        .deadline(Duration::from_secs(60));
    client.admin().put_saga_definition(definition).await?;
    let script = repository("docs/examples/participant.py");
    let stock = dir.path().join("shop.db");
    let address = server.url().trim_start_matches("http://").to_owned();
    let worker = Worker(Command::new(&python).arg(&script).arg(address).arg(&stock).spawn().context("run Python")?);

    let orders = client.saga("order");
    let cup = serde_json::json!({ "item": "cup" });
    orders.start("paid", &cup).await?;
    orders.complete("paid", "pay").await?;
    ensure!(ended(&orders, "paid").await? == Phase::Completed);
    let paid = orders.get("paid").with_payloads().await?;
    ensure!(paid.step("reserve").is_some_and(|step| step.output == "shelf 7"), "expected an output, but {paid:?}");

    orders.start("declined", &cup).await?;
    orders.complete("declined", "pay").failure("DECLINED", "no money").await?;
    ensure!(ended(&orders, "declined").await? == Phase::Compensated);
    orders.start("sold out", &serde_json::json!({ "item": "spoon" })).await?;
    ensure!(ended(&orders, "sold out").await? == Phase::Compensated);

    let look = "import sqlite3, sys; print(sqlite3.connect(sys.argv[1]).execute('SELECT free FROM stock').fetchall())";
    let free = || anyhow::Ok(String::from_utf8(Command::new(&python).args(["-c", look]).arg(&stock).output()?.stdout)?);
    ensure!(free()?.trim() == "[(9,)]", "expected one of ten cups to be gone, but the stock is {}", free()?);

    // Another worker has reserved a cup of its own, before the step had an undo.
    let late =
        |reserve| Definition::new("late").step(reserve).step(Step::signal("pay")).deadline(Duration::from_secs(60));
    let (reserve, sagas) = (Step::queue("reserve", "shelves"), client.saga("late"));
    client.admin().put_saga_definition(late(reserve.clone())).await?;
    sagas.start("o-1", &cup).await?;
    sagas.complete("o-1", "reserve").await?;
    client.admin().put_saga_definition(late(reserve.undo("stock.release"))).await?;
    client.admin().migrate_sagas(&Migration::new("late", 2), ["o-1"]).await?;
    sagas.cancel("o-1", "asked").await?;
    ensure!(ended(&sagas, "o-1").await? == Phase::Compensated);

    drop(worker);
    ensure!(free()?.trim() == "[(10,)]", "expected that cup to come back, but the stock is {}", free()?);
    Ok(())
}

async fn ended(orders: &Saga, id: &str) -> anyhow::Result<Phase> {
    let saga = orders.wait(id).await?;
    Ok(saga.with_context(|| format!("expected {id} to end within a minute, but it goes on"))?.phase)
}
