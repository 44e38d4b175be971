//! A leader whose process has ended is replaced at once, and a healthy one is not. Writes go on soon after a failed handover, or a loss
//! of the quorum. The time is simulated, so the bounds do not depend on the machine.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_history::Recorder;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_sim::clients::Clients;
use ticketrail_sim::operator::Order;
use ticketrail_sim::options::Options;
use ticketrail_sim::place::CLIENT_PORT;
use ticketrail_sim::trace::Trace;
use ticketrail_sim::world::World;
use tonic::Code;

const SOON: Duration = Duration::from_millis(300);
/// The leader's lease and the shortest election timeout, less one heartbeat interval and its tick.
const TIMEOUTS: Duration = Duration::from_millis(800 + 400 - 180);
const LONG: Duration = Duration::from_secs(10);

/// The options of a seed, with the default timeouts.
fn options(seed: u64) -> Options {
    Options {
        heartbeat_ms: 150,
        election_min_ms: 400,
        election_max_ms: 800,
        latency_to_us: 3_000,
        skews_ms: [0; 3],
        rate: 100,
        events: None,
        keys: false,
        ..Options::of(seed)
    }
}

/// Runs `test` with so many healthy voters. Odd seeds have clients, and even ones are idle.
fn with_cluster(seed: u64, voters: usize, test: impl FnOnce(&mut World<'_>)) {
    with_options(options(seed), voters, test);
}

fn with_options(options: Options, voters: usize, test: impl FnOnce(&mut World<'_>)) {
    let seed = options.seed;
    println!("seed {seed}");
    let dir = tempfile::tempdir().unwrap();
    let trace = Trace::new(None).unwrap();
    let clock = trace.clone();
    let recorder = Recorder::create(dir.path(), move || clock.now()).unwrap();
    let mut world = World::new(options, trace, recorder.clone());
    for _ in 3..voters {
        world.add_place();
    }
    assert_eq!(world.until(2 * LONG, |world| world.voters().is_some_and(|all| all.len() == voters)), Ok(true));
    let _clients = (seed % 2 == 1).then(|| Clients::start(&mut world, &recorder));
    pass(&mut world, 1_000 + 37 * seed);
    test(&mut world);
}

fn pass(world: &mut World<'_>, ms: u64) {
    world.until(Duration::from_millis(ms), |_| false).unwrap();
}

/// The highest term of any node.
fn term(world: &World<'_>) -> u64 {
    world.places.iter().filter_map(|place| Some(place.node()?.status().term)).max().unwrap()
}

/// The hosts of the leader and of the others.
fn hosts(world: &World<'_>) -> (String, Vec<String>) {
    let mut all: Vec<String> = world.places.iter().map(|place| place.name.to_string()).collect();
    (all.remove(world.leader().unwrap()), all)
}

/// The places of the leader and of the two others.
fn places(world: &World<'_>) -> (usize, [usize; 2]) {
    let leader = world.leader().unwrap();
    (leader, [(leader + 1) % 3, (leader + 2) % 3])
}

/// The highest index that any node knows to be committed.
fn committed(world: &World<'_>) -> Option<u64> {
    world.places.iter().filter_map(|place| place.node()?.status().committed_index).max()
}

/// Whether an entry is committed within `longest`.
fn commits_within(world: &mut World<'_>, longest: Duration) -> bool {
    let before = committed(world);
    world.until(longest, |world| committed(world) > before).unwrap()
}

/// Asks the leader to hand over to a node that has just lost power.
fn hand_over_to_dead(world: &mut World<'_>, leader: usize, dead: usize) {
    let id = world.places[dead].id().unwrap();
    world.crash(dead, None);
    world.operator.order(Order::Transfer(id), vec![world.places[leader].name.to_string()]);
}

/// How long it takes after `fault` until the leader of the next term serves. No term may be wasted on a split vote.
fn outage(world: &mut World<'_>, fault: impl FnOnce(&mut World<'_>, usize)) -> Duration {
    let (before, begun) = (term(world), world.elapsed());
    fault(world, world.leader().unwrap());
    let serves = |world: &mut World<'_>| {
        world.places.iter().filter_map(|place| Some(place.node()?.status())).any(|it| it.leading && it.term > before)
    };
    assert_eq!(world.until(LONG, serves), Ok(true));
    let took = world.elapsed() - begun;
    println!("no leader for {took:?}");
    assert!(took > TIMEOUTS || term(world) == before + 1, "from term {before} to {}", term(world));
    took
}

/// Resets the connections between each pair, and says whether those from the first to the second are refused.
fn refuse(world: &World<'_>, pairs: &[(&String, &String)], is_refused: bool) {
    for (from, to) in pairs {
        world.links.set_refused(from, to, is_refused);
        if is_refused {
            world.links.reset(from, to);
        }
    }
}

/// A run is repeatable only if no other runtime in its process takes task ids meanwhile, so these are one test.
#[test]
#[ignore = "needs a minute or more"]
fn failover() {
    a_killed_leader_is_replaced_at_once_in_one_term();
    so_is_one_that_is_restarted_at_once();
    a_silent_leader_is_replaced_after_the_timeouts();
    resets_and_proxies_depose_no_healthy_leader();
    a_leader_that_was_replaced_during_its_lease_answers_no_read();
    a_handover_to_a_dead_node_ends_with_the_third_node_as_leader();
    a_leader_that_nobody_can_replace_leads_again_after_a_handover();
    writes_go_on_soon_after_the_quorum_is_back();
    a_snapshot_outlasts_short_losses_of_the_quorum();
    a_leader_without_a_quorum_lets_its_last_follower_vote();
    nodes_are_not_ready_while_the_disks_of_a_majority_hang();
    a_sync_that_outlasts_the_lease_deposes_no_leader();
}

fn a_killed_leader_is_replaced_at_once_in_one_term() {
    for (seed, voters) in [(1, 3), (2, 3), (3, 3), (4, 3), (5, 5), (6, 5)] {
        with_cluster(seed, voters, |world| {
            // The second and third leader meet followers that have seen a failover, and one that was restarted.
            for _ in 0..3 {
                assert!(outage(world, |world, at| world.kill(at, Some(SOON))) < SOON);
                pass(world, 2_000);
            }
        });
    }
}

fn so_is_one_that_is_restarted_at_once() {
    for seed in 1..=4 {
        with_cluster(seed, 3, |world| assert!(outage(world, |world, at| world.kill(at, Some(SOON / 10))) < SOON));
    }
}

fn a_silent_leader_is_replaced_after_the_timeouts() {
    with_cluster(2, 3, |world| {
        let (leader, followers) = hosts(world);
        // Its connections end, but nothing refuses new ones.
        let took = outage(world, |world, at| world.crash(at, None));
        assert!(took > TIMEOUTS, "{leader} was replaced by one of {followers:?} after {took:?}");
    });
}

fn resets_and_proxies_depose_no_healthy_leader() {
    for seed in 1..=4 {
        with_cluster(seed, 3, |world| {
            let ((leader, followers), before) = (&hosts(world), term(world));
            let [one, other] = &followers[..] else { panic!("{followers:?}") };
            let to_leader = [(one, leader), (other, leader)];
            let to_followers = [(leader, one), (other, one), (leader, other), (one, other)];
            let mut fail = |pairs: &[(&String, &String)], ms, what: &str| {
                refuse(world, pairs, true);
                pass(world, ms);
                refuse(world, pairs, false);
                pass(world, 1_003);
                assert_eq!(term(world), before, "{what}");
            };
            fail(&to_leader, 0, "the leader's links are reset");
            fail(&to_leader, 1_500, "the proxy in front of the leader is down");
            fail(&[(one, leader), (leader, one)], 500, "one follower's link is refused");
            // The first follower must have renewed the leader's lease since.
            fail(&[(other, leader), (leader, other)], 1_500, "the other follower's link is refused");
            for ms in [30, 100, 300] {
                refuse(world, &[&to_leader[..], &to_followers].concat(), true);
                pass(world, ms);
                refuse(world, &to_followers, false);
                pass(world, 100);
                refuse(world, &to_leader, false);
                pass(world, 1_003);
                assert_eq!(term(world), before, "all proxies are down for {ms} ms, the leader's for longer");
            }
        });
    }
}

fn a_leader_that_was_replaced_during_its_lease_answers_no_read() {
    with_cluster(2, 3, |world| {
        let (old, followers) = &hosts(world);
        let both_ways: Vec<_> = followers.iter().flat_map(|follower| [(follower, old), (old, follower)]).collect();
        let (at, begun) = (world.leader().unwrap(), world.elapsed());
        assert!(outage(world, |world, _| refuse(world, &both_ways, true)) < SOON);
        let (dialer, hosts) = (world.dialer("reader"), [followers[0].clone(), old.clone()]);
        let (is_created, read) = (Arc::new(Mutex::new(false)), Arc::new(Mutex::new(None)));
        let told = (is_created.clone(), read.clone());
        world.add_client("reader", move || {
            let (dialer, hosts, (is_created, read)) = (dialer.clone(), hosts.clone(), told.clone());
            async move {
                let [mut new, mut old] =
                    hosts.map(|host| AdminServiceClient::new(dialer.client(&format!("{host}:{CLIENT_PORT}"))));
                new.create_queue(v1::CreateQueueRequest { queue: "orders".into(), ..Default::default() }).await?;
                *is_created.lock() = true;
                let found = old.get_queue(v1::GetQueueRequest { queue: "orders".into(), ..Default::default() }).await;
                *read.lock() = Some(found.map(drop).map_err(|status| status.code()));
                Ok(())
            }
        });
        assert_eq!(world.until(LONG, |_| *is_created.lock()), Ok(true));
        assert!(world.elapsed() - begun < 2 * SOON && world.places[at].node().unwrap().status().leading);
        assert_eq!(world.until(LONG, |_| read.lock().is_some()), Ok(true));
        assert_eq!(*read.lock(), Some(Err(Code::Unavailable)));
    });
}

fn a_handover_to_a_dead_node_ends_with_the_third_node_as_leader() {
    for seed in 1..=8 {
        with_cluster(seed, 3, |world| {
            let ((_, [dead, third]), before) = (places(world), term(world));
            let took = outage(world, |world, leader| hand_over_to_dead(world, leader, dead));
            assert!(took < Duration::from_secs(2), "{took:?}");
            pass(world, 6_000);
            assert_eq!((world.leader(), term(world)), (Some(third), before + 1));
        });
    }
}

fn a_leader_that_nobody_can_replace_leads_again_after_a_handover() {
    with_cluster(1, 3, |world| {
        let (leader, [dead, behind]) = places(world);
        let (from, to) = (&world.places[leader].name.to_string(), &world.places[behind].name.to_string());
        // The third node can answer a request for its vote only once the leader has given up, and lacks entries until then.
        refuse(world, &[(from, to)], true);
        pass(world, 300);
        hand_over_to_dead(world, leader, dead);
        pass(world, 5_500);
        refuse(world, &[(from, to)], false);
        assert!(commits_within(world, Duration::from_secs(2)));
    });
}

fn writes_go_on_soon_after_the_quorum_is_back() {
    for (seed, away_ms) in [(1, 900), (3, 1_500), (5, 2_500), (7, 4_100)] {
        with_cluster(seed, 3, |world| {
            // The leader takes more entries, so the node that comes back cannot be elected.
            let (_, followers) = places(world);
            followers.into_iter().for_each(|at| world.kill(at, None));
            pass(world, away_ms);
            world.start(followers[0]);
            assert!(commits_within(world, Duration::from_millis(1_200)), "away for {away_ms} ms");
        });
    }
}

fn a_snapshot_outlasts_short_losses_of_the_quorum() {
    let slow =
        Options { snapshot_bytes_per_second: 8 << 10, log_retention_bytes: 2 << 10, flush_age_ms: 500, ..options(1) };
    with_options(slow, 3, |world| {
        let (leader, [behind, dead]) = places(world);
        let status =
            |world: &World<'_>, at: usize| world.places[at].node().map(|node| node.status()).unwrap_or_default();
        let end = status(world, behind).last_log_index.map(|index| index + 20);
        world.kill(behind, None);
        assert_eq!(world.until(LONG, |world| status(world, leader).purged_index > end), Ok(true));
        world.kill(dead, None);
        world.start(behind);
        let (from, to) = (world.places[leader].name.clone(), world.places[behind].name.clone());
        let losses = (0..20).position(|_| {
            pass(world, 1_000);
            world.network().hold(&*from, &*to);
            pass(world, 1_000);
            world.network().release(&*from, &*to);
            status(world, behind).snapshots_installed == 1
        });
        assert!(losses.is_some_and(|losses| losses > 1), "installed after {losses:?} losses");
    });
}

fn a_leader_without_a_quorum_lets_its_last_follower_vote() {
    for seed in 1..=4 {
        with_cluster(seed, 5, |world| {
            let (leader, followers) = &hosts(world);
            let [_bridge, one, other, dead] = &followers[..] else { panic!("{followers:?}") };
            let dead = world.places.iter().position(|place| *place.name == **dead).unwrap();
            // The two that are cut off need the vote of the bridge, which still hears the leader.
            let took = outage(world, |world, _| {
                world.crash(dead, None);
                [one, other].into_iter().for_each(|host| world.network().partition(&**leader, &**host));
            });
            assert!(took < Duration::from_secs(4), "{took:?}");
        });
    }
}

/// Sets how long each sync takes at these places.
fn slow_down(world: &World<'_>, places: &[usize], ms: u64) {
    places.iter().for_each(|at| world.places[*at].disk.set_speed((ms * 1_000, ms * 1_000)));
}

fn nodes_are_not_ready_while_the_disks_of_a_majority_hang() {
    with_cluster(1, 3, |world| {
        let (leader, followers) = places(world);
        let serves = |world: &World<'_>, at: usize| world.places[at].node().unwrap().status().serving;
        slow_down(world, &followers, 8_000);
        assert_eq!(world.until(Duration::from_secs(3), |world| !serves(world, leader)), Ok(true));
        assert_eq!(world.until(Duration::from_secs(2), |world| !(0..3).any(|at| serves(world, at))), Ok(true));
        slow_down(world, &followers, 1);
        assert_eq!(world.until(LONG, |world| (0..3).all(|at| serves(world, at))), Ok(true));
        assert!(commits_within(world, SOON * 3));
    });
}

fn a_sync_that_outlasts_the_lease_deposes_no_leader() {
    with_cluster(1, 3, |world| {
        let before = term(world);
        slow_down(world, &[0, 1, 2], 1_100);
        pass(world, 500);
        slow_down(world, &[0, 1, 2], 1);
        pass(world, 3_000);
        assert_eq!(term(world), before);
        assert!(commits_within(world, SOON));
    });
}
