//! Participants whose inbox is in PostgreSQL, beside their own data.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ticketrail_client::saga::{Call, Participant, PostgresInbox, Transaction};
use ticketrail_client::{Error, TaskError, Worked};
use ticketrail_poll::{until, until_async};
use ticketrail_postgres::Database;
use ticketrail_proto::v1;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;

use crate::participating::{keeps_the_contract, waits_until_the_time_out_is_over};
use crate::server::{Server, State, client};

const LEASE: Duration = Duration::from_secs(30);
/// The lease of workers that are killed. Others must not wait for long.
const SHORT_LEASE: Duration = Duration::from_secs(1);
/// How long a call may take where a test waits until this is over.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Where it does not.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// Says where the database and the server are. The process that has it is the one to kill.
const VICTIM: &str = "TICKETRAIL_TEST_PARTICIPANT_VICTIM";

/// `stock` is changed in the transaction of the inbox. `bank` stands for another system, which knows nothing of it.
const TABLES: &str = "CREATE TABLE stock (item text PRIMARY KEY, free bigint NOT NULL CHECK (free >= 0)); \
                      INSERT INTO stock VALUES ('cup', 2); CREATE TABLE bank (key text PRIMARY KEY)";

/// The message of a step of order `id`, or of its undo.
fn order(id: &str, step: &str, undo: bool) -> v1::SagaDelivery {
    let saga = v1::SagaKey { namespace: "default".into(), definition: "order".into(), id: id.into() };
    v1::SagaDelivery { saga: Some(saga), step: step.into(), undo, ..Default::default() }
}

/// A participant at work.
struct Working {
    /// Each call waits for a permit between its change and its end.
    go: Arc<Semaphore>,
    stop: oneshot::Sender<()>,
    working: JoinHandle<Result<Worked, Error>>,
}

impl Working {
    fn start(server: SocketAddr, database: &str, timeout: Duration) -> Self {
        let inbox = PostgresInbox::connect(database).expect("an inbox");
        let go = Arc::new(Semaphore::new(0));
        let may_end = Arc::clone(&go);
        let reserve = move |item: String, call: Call, db: Transaction| {
            let may_end = Arc::clone(&may_end);
            async move {
                db.execute("UPDATE stock SET free = free - 1 WHERE item = $1", &[&item]).await?;
                may_end.acquire().await.expect("open").forget();
                match call.saga.id.as_str() {
                    "declined" => Err(TaskError::permanent("DECLINED", "after the change")),
                    "careless" => {
                        let wrong = db.execute("UPDATE stock SET free = -1", &[]).await;
                        Ok(if wrong.is_ok() { "impossible" } else { "reserved all the same" })
                    }
                    _ => Ok("reserved"),
                }
            }
        };
        let release = |item: String, _: Call, db: Transaction| async move {
            db.execute("UPDATE stock SET free = free + 1 WHERE item = $1", &[&item]).await?;
            Ok(())
        };
        let (may_end, pays, voids) = (Arc::clone(&go), database.to_owned(), database.to_owned());
        let pay = move |_: String, call: Call| {
            let (may_end, database) = (Arc::clone(&may_end), pays.clone());
            async move {
                let bank = Database::open(&database).await?;
                bank.execute("INSERT INTO bank VALUES ($1) ON CONFLICT DO NOTHING", &[&call.idempotency_key]).await?;
                may_end.acquire().await.expect("open").forget();
                Ok(())
            }
        };
        let void = move |_: String, call: Call| {
            let database = voids.clone();
            async move {
                let bank = Database::open(&database).await?;
                bank.execute("DELETE FROM bank WHERE key = $1", &[&call.forward_key]).await?;
                Ok(())
            }
        };
        let participant = Participant::new(&client(&[server]), inbox)
            .step_in_transaction("reserve", reserve)
            .undo_in_transaction("release", release)
            .step("pay", pay)
            .undo("void", void)
            .timeout(timeout);
        let (stop, stopped) = oneshot::channel();
        let working = tokio::spawn(participant.run(async { drop(stopped.await) }));
        Self { go, stop, working }
    }

    async fn end(self) -> Worked {
        self.stop.send(()).expect("a participant");
        self.working.await.expect("joined").expect("worked")
    }
}

/// A database and a server, without workers.
struct Shop {
    database: Database,
    look: tokio_postgres::Client,
    server: Server,
}

impl Shop {
    async fn open(lease: Duration) -> Self {
        let (database, server) = (Database::start().await, Server::start(lease).await);
        let look = database.connect().await;
        look.batch_execute(TABLES).await.expect("tables");
        let inbox = PostgresInbox::connect(&database.config()).expect("an inbox");
        let both = tokio::join!(inbox.create_table(), inbox.create_table());
        both.0.and(both.1).expect("a table, also if it is made twice at once");
        Self { database, look, server }
    }

    fn work(&self, timeout: Duration) -> Working {
        Working::start(self.server.address, &self.database.config(), timeout)
    }

    fn send(&self, queue: &str, id: &str) -> u64 {
        let (step, undo) = match queue {
            "reserve" => ("reserve", false),
            "release" => ("reserve", true),
            "pay" => ("pay", false),
            "void" => ("pay", true),
            other => panic!("no such queue: {other}"),
        };
        self.server.put_saga(queue, "\"cup\"", order(id, step, undo))
    }

    async fn ended(&self, sequence: u64) -> State {
        let over = |state: &State| matches!(state, State::Acked | State::Dead(_));
        until("the message has ended", || over(&self.server.message(sequence).state)).await;
        self.server.message(sequence).state
    }

    async fn count(&self, sql: &str) -> i64 {
        self.look.query_one(sql, &[]).await.expect("a number").get(0)
    }

    async fn free(&self) -> i64 {
        self.count("SELECT free FROM stock").await
    }

    async fn held(&self) -> i64 {
        self.count("SELECT count(*) FROM bank").await
    }

    /// Waits until a call has made its change in its transaction.
    async fn is_inside(&self) {
        let inside =
            "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND query LIKE '%stock%'";
        until_async("the call is in its transaction", async || self.count(inside).await == 1).await;
    }
}

/// A worker in a process of its own. None of its calls ever ends.
struct Victim(Child);

impl Victim {
    fn start(shop: &Shop, test: &str) -> Self {
        let program = std::env::current_exe().expect("this program");
        let places = format!("{} {}", shop.server.address, shop.database.config());
        let test = format!("transactions::{test}");
        let mut command = Command::new(program);
        command.args(["--include-ignored", "--exact", &test]).env(VICTIM, places).stdout(Stdio::null());
        Self(command.spawn().expect("a process"))
    }

    /// What the process does.
    async fn work(places: &str) {
        let (server, database) = places.split_once(' ').expect("two places");
        let working = Working::start(server.parse().expect("an address"), database, TIMEOUT);
        working.working.await.expect("joined").expect("worked");
    }

    fn signal(&self, name: &str) {
        let sent = Command::new("kill").args([&format!("-{name}"), &self.0.id().to_string()]).status();
        assert!(sent.expect("kill runs").success());
    }
}

impl Drop for Victim {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_inbox_in_a_database_keeps_the_contract() {
    let database = Database::start().await;
    let inbox = PostgresInbox::connect(&database.config()).expect("an inbox");
    inbox.create_table().await.expect("a table");
    keeps_the_contract(inbox.clone()).await;
    assert_eq!(inbox.forget(Duration::from_secs(3_600)).await.expect("asked"), 0);
    assert_eq!(inbox.forget(Duration::ZERO).await.expect("forgotten"), 3);
    waits_until_the_time_out_is_over(inbox).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_change_and_its_record_are_one_transaction() {
    let shop = Shop::open(LEASE).await;
    let working = shop.work(LONG_TIMEOUT);
    working.go.add_permits(2);
    // Twice, as after a lost ack.
    for _ in 0..2 {
        let reserved = shop.send("reserve", "o-1");
        assert_eq!(shop.ended(reserved).await, State::Acked);
        assert_eq!(shop.server.message(reserved).output, "reserved");
    }
    assert_eq!(shop.free().await, 1);
    let declined = shop.send("reserve", "declined");
    assert_eq!(shop.ended(declined).await, State::Dead("DECLINED".to_owned()));
    assert_eq!(shop.free().await, 1, "what failed is rolled back");
    let nothing = shop.send("release", "declined");
    assert_eq!(shop.ended(nothing).await, State::Acked);
    // Many undos at once are one.
    let undos: Vec<_> = (0..6).map(|_| shop.send("release", "o-1")).collect();
    for undo in undos {
        assert_eq!(shop.ended(undo).await, State::Acked);
    }
    assert_eq!(shop.free().await, 2);
    let late = shop.send("reserve", "o-1");
    assert_eq!(shop.ended(late).await, State::Dead("STEP_UNDONE".to_owned()));
    assert_eq!(working.end().await.lost, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_handler_that_overlooks_a_failed_statement_has_failed() {
    let shop = Shop::open(LEASE).await;
    let working = shop.work(LONG_TIMEOUT);
    working.go.add_permits(1);
    shop.send("reserve", "careless");
    until("a failure", || shop.server.verdicts().contains(&"retry ROLLED_BACK".to_owned())).await;
    assert_eq!(shop.free().await, 2);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_undo_waits_for_a_call_that_still_runs() {
    let shop = Shop::open(LEASE).await;
    let working = shop.work(LONG_TIMEOUT);
    let reserved = shop.send("reserve", "o-1");
    shop.is_inside().await;
    let undone = shop.send("release", "o-1");
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    until_async("the undo waits", async || shop.count(waiting).await == 1).await;
    assert_eq!(shop.free().await, 2);
    working.go.add_permits(1);
    assert_eq!((shop.ended(reserved).await, shop.ended(undone).await), (State::Acked, State::Acked));
    assert_eq!(shop.free().await, 2);
    assert_eq!(working.end().await.lost, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_change_without_its_record_is_rolled_back() {
    if let Ok(places) = std::env::var(VICTIM) {
        return Victim::work(&places).await;
    }
    let shop = Shop::open(SHORT_LEASE).await;
    let reserved = shop.send("reserve", "o-1");
    let victim = Victim::start(&shop, "a_change_without_its_record_is_rolled_back");
    shop.is_inside().await;
    victim.signal("KILL");
    let working = shop.work(LONG_TIMEOUT);
    working.go.add_permits(1);
    assert_eq!(shop.ended(reserved).await, State::Acked);
    assert_eq!(shop.free().await, 1, "reserved once");
    working.end().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_worker_that_stands_still_does_not_hold_up_the_undo() {
    if let Ok(places) = std::env::var(VICTIM) {
        return Victim::work(&places).await;
    }
    let shop = Shop::open(LEASE).await;
    let reserved = shop.send("reserve", "o-1");
    let victim = Victim::start(&shop, "a_worker_that_stands_still_does_not_hold_up_the_undo");
    shop.is_inside().await;
    victim.signal("STOP");
    shop.server.ignore_open_sessions();
    let undone = shop.send("release", "o-1");
    let working = shop.work(LONG_TIMEOUT);
    assert_eq!(shop.ended(undone).await, State::Acked);
    shop.server.end_lease(reserved);
    assert_eq!(shop.ended(reserved).await, State::Dead("STEP_UNDONE".to_owned()));
    assert_eq!(shop.free().await, 2, "nothing was reserved, and nothing released");
    working.end().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn what_a_killed_worker_did_elsewhere_is_undone_when_its_time_out_is_over() {
    if let Ok(places) = std::env::var(VICTIM) {
        return Victim::work(&places).await;
    }
    let shop = Shop::open(SHORT_LEASE).await;
    let paid = shop.send("pay", "o-1");
    let victim = Victim::start(&shop, "what_a_killed_worker_did_elsewhere_is_undone_when_its_time_out_is_over");
    until_async("the bank has the money", async || shop.held().await == 1).await;
    victim.signal("KILL");
    let (begun, undone) = (Instant::now(), shop.send("void", "o-1"));
    let working = shop.work(TIMEOUT);
    assert_eq!(shop.ended(undone).await, State::Acked);
    assert!(begun.elapsed() >= TIMEOUT, "a call that began could still take effect");
    assert_eq!(shop.held().await, 0);
    assert_eq!(shop.ended(paid).await, State::Dead("STEP_UNDONE".to_owned()));
    assert_eq!(shop.held().await, 0, "the late call is refused");
    working.end().await;
}
