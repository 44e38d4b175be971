//! `rail dev --for-tests`: its relay, and its clock.

use std::future::pending;
use std::time::Duration;

use ticketrail_client::saga::Phase;
use ticketrail_client::testing::Server;
use ticketrail_client::{NewMessage, Reason, Task, TaskError, outbox};
use ticketrail_poll::until_async;
use ticketrail_postgres::Database;

use crate::shop::{ROW, Shop};

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3_600);

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn time_waits_for_the_outbox_and_each_test_node_takes_it_over() {
    let database = Database::start().await;
    let mut connection = database.connect().await;
    outbox::install(&mut connection).await.expect("installed");
    outbox::install(&mut connection).await.expect("installed before");
    for limit in [
        "deadline: 15m\nsteps: [{name: paid, signal: true}]",
        "deadline: 1d\nsteps: [{name: paid, signal: true, window: 15m}]",
    ] {
        let server = Server::start_with_database(&database.config()).await.expect("a node");
        server.apply(&format!("saga: order\n{limit}")).expect("applied");
        let (client, transaction) =
            (server.client().expect("a client"), connection.transaction().await.expect("begun"));
        client.outbox(&transaction).saga(client.saga("order").start("o-1", "mug")).await.expect("a row");
        transaction.commit().await.expect("committed");

        server.advance(14 * MINUTE).await.expect("advanced");
        assert_eq!(client.saga("order").get("o-1").await.expect("started").phase, Phase::Running);
        server.advance(MINUTE).await.expect("advanced");
        let failure = client.saga("order").get("o-1").await.expect("a saga").failure.expect("a failure");
        assert_eq!(failure.code, if limit.contains("window") { "window" } else { "deadline" });
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_advance_names_each_row_that_is_not_forwarded_once() {
    let database = Database::start().await;
    let server = Server::start_with_database(&database.config()).await.expect("a node");
    server.apply("saga: order\ndeadline: 15m\nsteps: [{name: paid, signal: true}]").expect("applied");
    let (client, mut connection) = (server.client().expect("a client"), database.connect().await);
    let transaction = connection.transaction().await.expect("begun");
    client.outbox(&transaction).saga(client.saga("order").complete("unknown", "paid")).await.expect("a row");
    client.outbox(&transaction).saga(client.saga("ordre").start("o-1", "mug")).await.expect("a row");
    transaction.commit().await.expect("committed");

    let refused = server.advance(MINUTE).await.expect_err("two rows").to_string();
    assert!(refused.contains("to saga order is refused") && refused.contains("to saga ordre waits"), "{refused}");
    client.admin().advance_clock(MINUTE, Duration::from_millis(50)).await.expect("both were reported");
}

#[tokio::test]
#[ignore = "needs the program rail"]
async fn one_advance_runs_all_retries_and_runs_in_order_and_a_running_handler_keeps_its_lease() {
    let server = Server::start().await.expect("a node");
    let toml = "[queues.flaky]\nmax_attempts = 20\nfailure_window = \"1d\"\n[queues.slow]\n[queues.limited]\ndispatch_rate = 0.01\n";
    server.apply(toml).expect("applied");
    let client = server.client().expect("a client");
    client.schedule("nightly").put("0 2 * * *").enqueue("reports", "due").await.expect("a schedule");
    let failing = async |_: Task| Err::<(), _>(TaskError::retry("DOWN", "no answer"));
    let workers = [
        tokio::spawn(client.queue("flaky").worker().run(failing, pending())),
        tokio::spawn(client.queue("reports").worker().run(async |_: Task| Ok(()), pending())),
        tokio::spawn(client.queue("limited").worker().run(async |_: Task| Ok(()), pending())),
    ];
    let stats = async |queue| client.admin().queue(queue).await.expect("a queue").stats;
    client.queue("flaky").send("a").await.expect("sent");
    client.queue("limited").send_all_or_nothing(vec![NewMessage::new("a"); 10]).await.expect("sent");
    until_async("the workers run", async || stats("flaky").await.failed > 0 && stats("limited").await.acked > 0).await;

    server.advance(3 * DAY).await.expect("advanced");
    assert_eq!((stats("flaky").await.failed, stats("flaky.dlq").await.ready), (20, 1));
    assert_eq!((stats("reports").await.acked, stats("limited").await.acked), (3, 10));

    client.queue("slow").send("a").await.expect("sent");
    let held = client.queue("slow").receive().await.expect("received").deliveries.remove(0);
    client.admin().advance_clock(DAY, Duration::from_millis(50)).await.expect("advanced");
    held.ack().await.expect("its lease lasts");
    workers.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test]
#[ignore = "needs the program rail"]
async fn an_advance_skips_the_rest_of_a_slot() {
    let server = Server::start().await.expect("a node");
    let client = server.client().expect("a client");
    client.queue("partner").send("a").await.expect("sent");
    let at_third_try = async |task: Task| match task.receive_count {
        3 => Ok(()),
        _ => Err(TaskError::Unavailable { dependency: String::new(), text: "down".to_owned(), pause: Some(MINUTE) }),
    };
    let worker = tokio::spawn(client.queue("partner").worker().concurrency(1).run(at_third_try, pending()));
    let stats = async || client.admin().queue("partner").await.expect("a queue").stats;
    until_async("it is held", async || stats().await.delayed == 1).await;
    server.advance(10 * MINUTE).await.expect("advanced");
    assert_eq!(stats().await.acked, 1);
    worker.abort();
}

#[tokio::test]
#[ignore = "needs the program rail"]
async fn an_advance_fails_if_the_work_never_ends() {
    let server = Server::start().await.expect("a node");
    let client = server.client().expect("a client");
    let queue = client.queue("endless");
    queue.send("a").await.expect("sent");
    let again = move |_: Task| {
        let queue = queue.clone();
        async move { queue.send("a").await.map(drop).map_err(|error| TaskError::retry("SEND", error)) }
    };
    let worker = tokio::spawn(client.queue("endless").worker().run(again, pending()));
    until_async("it runs", async || client.admin().queue("endless").await.expect("a queue").stats.acked > 0).await;
    // The node waits after each run, so a worker that stalls once does not let it through.
    client.schedule("often").put("* * * * *").enqueue("other", "due").await.expect("a schedule");
    let refused = client.admin().advance_clock(30 * DAY, Duration::from_millis(500)).await.expect_err("never idle");
    assert!(refused.to_string().contains("idle within 5 s"), "{refused}");
    worker.abort();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_real_node_keeps_its_time_and_its_outbox() {
    let shop = Shop::open("1").await;
    let refused = shop.client.admin().advance_clock(MINUTE, MINUTE).await.expect_err("real time");
    assert_eq!(refused.reason(), Some(&Reason::ClusterUnsafe), "{refused}");

    // Only a probe can find the row before the next poll.
    let relay = shop.start(&mut shop.command(&["run", "--poll", "1h", "--probe", "10ms"]));
    relay.says("works under epoch").await;
    for body in ["first", "second"] {
        shop.look.execute(ROW, &[&"orders", &"o-1", &body]).await.expect("a row");
        shop.all_is_published().await;
    }
    relay.stop();
    let refused = Server::start_with_database(&shop.database.config()).await.expect_err("it is not for tests");
    assert!(refused.to_string().contains("expected a database for tests"), "{refused}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_change_that_can_never_be_made_is_refused_and_holds_up_no_other() {
    let shop = Shop::open("1").await;
    let definition = ticketrail_client::saga::Definition::new("order")
        .deadline(DAY)
        .step(ticketrail_client::saga::Step::signal("paid"));
    shop.client.admin().put_saga_definition(definition).await.expect("stored");
    let (mut connection, sagas) = (shop.database.connect().await, shop.client.saga("order"));
    let transaction = connection.transaction().await.expect("begun");
    let outbox = shop.client.outbox(&transaction);
    outbox.saga(sagas.complete("unknown", "paid")).await.expect("a row");
    outbox.saga(sagas.start("o-1", "mug")).await.expect("a row");
    outbox.saga(sagas.start("o-1", "another mug")).await.expect("a row");
    outbox.saga(sagas.complete("o-1", "no such step")).await.expect("a row");
    shop.client.in_namespace("other").outbox(&transaction).send("orders", "a").await.expect("a row");
    outbox.saga(shop.client.saga("missing").start("o-2", "mug")).await.expect("a row");
    outbox.saga(sagas.complete("o-1", "paid")).await.expect("a row");
    transaction.commit().await.expect("committed");

    let _relay = shop.relay("1s", &[]);
    until_async("the saga ends", async || sagas.get("o-1").await.is_ok_and(|saga| saga.phase == Phase::Completed))
        .await;
    assert_eq!(shop.number("SELECT count(*) FROM ticketrail_outbox WHERE error IS NOT NULL").await, 4);
    let status = shop.status().to_string();
    for said in ["saga order", "the client that wrote it has other", "saga missing"] {
        assert!(status.contains(said), "{status}");
    }
}
