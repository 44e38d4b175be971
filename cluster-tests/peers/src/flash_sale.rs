//! The flash sale: orders arrive ten times as fast as the payment provider takes them, and the leader is killed halfway.
//!
//! [`shoppers`] send the orders, [`provider`] charges them, and [`ledger`] knows what became of each. `flash_sale/usage.txt`
//! says what must hold.

mod ledger;
mod provider;
mod shoppers;

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, QueueConfig};
use ticketrail_poll::{DEADLINE, due};
use tokio::sync::oneshot;
use tokio::time::Instant;

use self::ledger::Ledger;
use crate::args::Args;
use crate::broker::{Broker as _, CLIENTS, NODES, QUEUE, connected};
use crate::deadline::{self, until_ok};
use crate::disk;
use crate::process::{Process, Usage};
use crate::rail::Rail;

/// The text of `--help`.
pub(crate) const USAGE: &str = include_str!("flash_sale/usage.txt");

/// The provider takes one of so many orders.
const OVERLOAD: u32 = 10;
/// How long the killed leader stays down.
const DOWN: Duration = Duration::from_secs(3);
/// The rate is held if no order is confirmed later than this after it was due.
const LATEST: Duration = Duration::from_secs(5);
const SLOWEST_FIND: Duration = Duration::from_secs(1);
const MOST_MEMORY_MIB: f64 = 256.0;
/// How often the nodes are looked at, and after how many looks an order is searched for.
const LOOK_EVERY: Duration = Duration::from_millis(250);
const LOOKS_PER_FIND: u32 = 20;

/// What was seen of the cluster during the sale.
#[derive(Debug, Default)]
struct Watched {
    memory_mib: f64,
    slowest_find: Duration,
    finds: u32,
}

/// Runs the sale, and prints what it has shown. Fails if something does not hold.
pub(crate) async fn run(args: &Args) -> anyhow::Result<()> {
    let (duration, limit) = (Duration::from_secs(args.seconds), args.rate.div_ceil(OVERLOAD));
    let orders = u64::from(args.rate) * args.seconds;
    ensure!(limit >= 20 && orders < 1 << 31, "expected a rate from 200, and fewer than 2^31 orders");
    disk::settle(args).await?;
    let mut rail = Rail::start(args.new_dir()?, &args.rail, NODES).await?;
    let clients = connected((0..CLIENTS).map(|number| rail.connect(number))).await?;
    let (operator, ledger) = (rail.connect(0).await?, Arc::new(Ledger::of(orders)));
    let settings = provider::limit(&operator, limit).await?.max_depth(orders);
    operator.admin().update_queue(QUEUE, settings).await?;

    let (stop, stopped) = oneshot::channel();
    let charging = tokio::spawn(provider::work(operator.queue(QUEUE), limit, Arc::clone(&ledger), stopped));
    let began = Instant::now();
    let selling = tokio::spawn(shoppers::sell(clients, args.rate, args.size, began, Arc::clone(&ledger)));
    let watched = watch(&mut rail, args, &ledger, began + duration / 2, || selling.is_finished()).await?;
    let confirms = selling.await??;
    let took = began.elapsed();
    let _ = stop.send(());
    let charges = charging.await??;
    let waiting = operator.admin().queue(QUEUE).await?.stats.ready;

    eprintln!("the sale is over; {waiting} orders wait, and are now taken without a limit");
    let draining = Instant::now();
    let memory_mib = drain(&mut rail, &operator, &ledger).await?.max(watched.memory_mib);
    let stats = operator.admin().queue(QUEUE).await?.stats;
    let (tally, busiest) = (ledger.tally(), provider::busiest_second(&charges));
    println!(
        "{orders} orders of {} bytes in {took:.1?}, and {} sent twice. Confirmed after {:.1} ms at p50 and {:.0} ms at p99.",
        args.size,
        tally.repeats,
        confirms.ms(0.5),
        confirms.ms(0.99)
    );
    println!(
        "The provider took {:.0} a second. The other {waiting} drained in {:.0?}.\n",
        charges.len() as f64 / took.as_secs_f64(),
        draining.elapsed()
    );
    let latest = Duration::from_secs_f64(confirms.ms(1.0) / 1_000.0);
    let first_error = confirms.first_error.map(|error| format!(": {error}")).unwrap_or_default();
    let counted = [stats.enqueued, stats.acked, stats.duplicates];
    let Watched { finds, slowest_find, .. } = watched;
    let timed = [
        (latest <= LATEST, format!("the latest confirmation came {latest:.2?} after its order was due")),
        (
            finds > 0 && slowest_find <= SLOWEST_FIND,
            format!("the slowest of {finds} `rail find` took {slowest_find:.2?}"),
        ),
    ];
    let mut checks = vec![
        (confirms.errors == 0, format!("{} refused or unanswered{first_error}", confirms.errors)),
        (tally.lost == 0, format!("{} lost", tally.lost)),
        (tally.doubled == 0, format!("{} doubled", tally.doubled)),
        (
            counted == [orders, orders, tally.repeats],
            format!("the queue counts {counted:?} enqueued, acked and duplicates"),
        ),
        ((1..=limit as usize).contains(&busiest), format!("the provider's busiest second had {busiest} of {limit}")),
        (memory_mib < MOST_MEMORY_MIB, format!("the largest node had {memory_mib:.0} MiB")),
    ];
    checks.extend(timed.into_iter().filter(|_| !args.untimed));
    report(&checks)
}

fn report(checks: &[(bool, String)]) -> anyhow::Result<()> {
    for (holds, what) in checks {
        println!("{} {what}", if *holds { "ok    " } else { "FAILED" });
    }
    let failed = checks.iter().filter(|(holds, _)| !holds).count();
    println!("\n{} passed, {failed} failed", checks.len() - failed);
    ensure!(failed == 0, "expected all checks of the flash sale to pass");
    Ok(())
}

/// Until the sale `is_over`: reads the nodes' memory, searches for orders, and kills the leader once, at `kill_at`.
async fn watch(
    rail: &mut Rail,
    args: &Args,
    ledger: &Ledger,
    kill_at: Instant,
    is_over: impl Fn() -> bool,
) -> anyhow::Result<Watched> {
    let (mut watched, mut kill_at) = (Watched::default(), Some(kill_at));
    for look in 1.. {
        due(Some(Instant::now() + LOOK_EVERY)).await;
        watched.memory_mib = watched.memory_mib.max(Usage::of(rail.nodes())?.memory_mib);
        if is_over() {
            break;
        }
        if kill_at.take_if(|at| *at <= Instant::now()).is_some() {
            let leader = until_ok("a leader", async || rail.leader().await).await?;
            eprintln!("killing the leader");
            rail.nodes()[leader].kill();
            due(Some(Instant::now() + DOWN)).await;
            rail.nodes()[leader].restart()?;
        } else if look % LOOKS_PER_FIND == 0 {
            let took = find(args, rail, ledger.some_order()).await?;
            (watched.finds, watched.slowest_find) = (watched.finds + 1, watched.slowest_find.max(took));
        }
        if look % (12 * LOOKS_PER_FIND) == 0 {
            eprintln!("{} orders are confirmed; {watched:.2?}", ledger.confirmed_so_far());
        }
    }
    ensure!(kill_at.is_none(), "expected to kill the leader, but the sale was over first");
    rail.nodes().iter_mut().try_for_each(Process::check)?;
    Ok(watched)
}

/// How long `rail find` takes for an order that was confirmed.
async fn find(args: &Args, rail: &Rail, order: u32) -> anyhow::Result<Duration> {
    let mut command = Command::new(&args.rail);
    command.args(["find", &ledger::dedup_id(order), "--address", &rail.addresses.join(",")]);
    let began = Instant::now();
    let printed = deadline::output(DEADLINE, command).await.context("find an order")?;
    ensure!(printed.contains(QUEUE), "expected `rail find` to show order {order}, but it printed {printed:?}");
    Ok(began.elapsed())
}

/// Takes all that is left of the backlog. Returns the most memory that a node had meanwhile.
async fn drain(rail: &mut Rail, operator: &Client, ledger: &Arc<Ledger>) -> anyhow::Result<f64> {
    let unlimited = QueueConfig::default().dependencies(Vec::new());
    operator.admin().update_queue(QUEUE, unlimited).await?;
    let mut workers = tokio::task::JoinSet::new();
    for client in connected((0..CLIENTS).map(|number| rail.connect(number))).await? {
        workers.spawn(provider::take_all(client.queue(QUEUE), Arc::clone(ledger)));
    }
    let (mut memory_mib, mut acked, mut moved) = (0.0_f64, 0, Instant::now());
    loop {
        due(Some(Instant::now() + LOOK_EVERY)).await;
        memory_mib = memory_mib.max(Usage::of(rail.nodes())?.memory_mib);
        workers.try_join_next().transpose()?.transpose()?;
        let stats = operator.admin().queue(QUEUE).await?.stats;
        if stats.ready + stats.leased + stats.delayed == 0 {
            return Ok(memory_mib);
        }
        if std::mem::replace(&mut acked, stats.acked) < stats.acked {
            moved = Instant::now();
        }
        ensure!(moved.elapsed() < deadline::OVERRUN, "expected the backlog to drain, but it stays at {stats:?}");
    }
}
