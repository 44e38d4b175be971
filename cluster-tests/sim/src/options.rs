//! The parameters of a run. All of them follow from the seed.

use std::fmt;

use crate::nemesis::Kind;
use crate::rng::Rng;

/// The parameters of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The seed for everything else.
    pub seed: u64,
    /// The shortest latency of a message, in microseconds.
    pub latency_from_us: u64,
    /// The longest latency of a message, in microseconds.
    pub latency_to_us: u64,
    /// The shortest sync of a healthy disk, in microseconds.
    pub sync_from_us: u64,
    /// The longest sync of a healthy disk, in microseconds.
    pub sync_to_us: u64,
    /// The time between two heartbeats of the leader, in milliseconds.
    pub heartbeat_ms: u64,
    /// The shortest election timeout, in milliseconds.
    pub election_min_ms: u64,
    /// The longest election timeout, in milliseconds.
    pub election_max_ms: u64,
    /// How much log is kept for followers that come back, in bytes.
    pub log_retention_bytes: u64,
    /// The state is flushed when its oldest unflushed write has this age, in milliseconds.
    pub flush_age_ms: u64,
    /// The highest speed at which a snapshot is sent.
    pub snapshot_bytes_per_second: u64,
    /// The percentage of refused connections that take as long as a lost packet.
    pub slow_refusals_percent: u64,
    /// Whether the hosts run in a random order at each step.
    pub random_order: bool,
    /// How far the wall clocks of the nodes are off at the start, in milliseconds.
    pub skews_ms: [i64; 3],
    /// The number of clients that enqueue.
    pub producers: u32,
    /// The number of clients that receive and settle.
    pub workers: u32,
    /// Calls a second, over all producers.
    pub rate: u32,
    /// The events that are published a second. `None`: there is no topic.
    pub events: Option<u32>,
    /// The number of sagas. `None`: there are none.
    pub sagas: Option<u32>,
    /// Whether the sagas have conditions, items and steps in doubt.
    pub choices: bool,
    /// Whether the sagas start with a wrong version of their definition, and are moved to a mended one.
    pub migrations: bool,
    /// The number of charges at a partner with outages. `None`: there are none.
    pub charges: Option<u32>,
    /// Whether there are topics with a retention: catch-ups, replays, and sagas that events drive.
    pub cursors: bool,
    /// Whether a second Raft group is added, with a load of its own.
    pub second_group: bool,
    /// Whether many acks race with the end of their lease.
    pub races: bool,
    /// Whether messages have keys, whose limits and rules keep changing.
    pub keys: bool,
    /// Whether the cluster is archived, and then lost. Such a run has a load of its own: see [`region`](crate::region).
    pub region: bool,
    /// The lease for receives, in milliseconds.
    pub lease_ms: u64,
    /// How long there are faults, in milliseconds.
    pub safety_ms: u64,
    /// The longest pause between two faults, in milliseconds.
    pub calm_ms: u64,
    /// The kinds of faults.
    pub kinds: Vec<Kind>,
    /// Whether the nodes get their random numbers from the operating system, so that no two runs are the same. This
    /// checks that the comparison of two runs notices a difference.
    pub plain: bool,
}

impl Options {
    /// The parameters for `seed`.
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed).fork("options");
        let latency_from_us = rng.between(100, 1_000);
        let latency_to_us = if rng.chance(25) { rng.between(20_000, 60_000) } else { rng.between(1_500, 8_000) };
        let sync_from_us = rng.between(100, 1_000);
        let sync_to_us = sync_from_us + rng.between(200, 6_000);
        let election_min_ms = rng.between(400, 600);
        let skew = |rng: &mut Rng| {
            let far = if rng.chance(10) { 3_600_000 } else { 500 };
            i64::try_from(rng.below(2 * far)).unwrap_or(0) - i64::try_from(far).unwrap_or(0)
        };
        let skews_ms = [skew(&mut rng), skew(&mut rng), skew(&mut rng)];
        let mut kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|_| rng.chance(45)).collect();
        if kinds.is_empty() {
            kinds = Kind::ALL.to_vec();
        }
        // One seed in eight. None of `seeds/regressions.txt` is among them.
        if seed % 8 == 4 {
            kinds.extend(Kind::OF_PROXIES.repeat(2));
        }
        // One seed in nineteen. None of `seeds/` is among them.
        let migrations = seed % 19 == 16;
        // One seed in thirteen, and half of those with migrations. None of `seeds/` is among them.
        let choices = seed % 13 == 10 || (migrations && seed % 2 == 1);
        let options = Self {
            seed,
            latency_from_us,
            latency_to_us,
            sync_from_us,
            sync_to_us,
            heartbeat_ms: rng.between(100, 150),
            election_min_ms,
            election_max_ms: election_min_ms + rng.between(200, 400),
            log_retention_bytes: if rng.chance(60) { rng.between(2 << 10, 16 << 10) } else { 1 << 20 },
            flush_age_ms: rng.between(1_000, 10_000),
            snapshot_bytes_per_second: 256 << 20,
            slow_refusals_percent: *rng.pick(&[0, 50, 100]).unwrap_or(&0),
            random_order: rng.chance(50),
            skews_ms,
            producers: small(rng.between(2, 3)),
            // With this many workers, each queue has at least one.
            workers: 8,
            rate: small(rng.between(8, 30)),
            // One seed in ten. Nothing is drawn for it, and none of `seeds/` is among them, so that those stay what they were.
            events: (seed % 10 == 8).then_some(6),
            // One seed in nine, for the same reason.
            sagas: (seed % 9 == 6 || choices || migrations).then_some(16),
            choices,
            migrations,
            // One seed in eleven, for the same reason.
            charges: (seed % 11 == 5).then_some(60),
            // One seed in fifteen, for the same reason.
            cursors: seed % 15 == 14,
            // Another seed in ten, for the same reason.
            second_group: seed % 10 == 4,
            // One seed in sixteen. None of `seeds/regressions.txt` is among them.
            races: seed % 16 == 12,
            // Two seeds in seventeen. Of `seeds/`, only one that was recorded with keys is among them.
            keys: matches!(seed % 17, 0 | 6),
            region: false,
            lease_ms: rng.between(1_000, 2_000),
            safety_ms: rng.between(5_000, 10_000),
            calm_ms: rng.between(200, 1_500),
            kinds,
            plain: false,
        };
        // Another seed in thirteen. Of `seeds/regressions.txt`, only those that found a fault of the archive are among them.
        if seed % 13 == 11 { options.of_region() } else { options }
    }

    /// All clocks are right, so that the time of an acknowledgement can be compared with the archive's. The state is flushed often, so that
    /// the log is purged during an outage of the store.
    fn of_region(mut self) -> Self {
        self.kinds.retain(|kind| !matches!(kind, Kind::Jump | Kind::Drift));
        let (events, sagas, charges, cursors, races, keys) = (None, None, None, false, false, false);
        self.migrations = false;
        self.flush_age_ms /= 5;
        let second_group = self.seed.is_multiple_of(3);
        Self { region: true, skews_ms: [0; 3], second_group, events, sagas, charges, cursors, races, keys, ..self }
    }
}

fn small(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        writeln!(f, "  network: {} to {} us a message", self.latency_from_us, self.latency_to_us)?;
        writeln!(f, "  {} % of refused connections take as long as a lost packet", self.slow_refusals_percent)?;
        writeln!(f, "  hosts in {} order", if self.random_order { "random" } else { "fixed" })?;
        writeln!(f, "  disks: {} to {} us a sync", self.sync_from_us, self.sync_to_us)?;
        writeln!(
            f,
            "  raft: heartbeat {} ms, elections after {} to {} ms, {} bytes of log kept, flush after {} ms",
            self.heartbeat_ms, self.election_min_ms, self.election_max_ms, self.log_retention_bytes, self.flush_age_ms
        )?;
        writeln!(f, "  wall clocks off by {:?} ms at first", self.skews_ms)?;
        writeln!(
            f,
            "  load: {} producers with {} calls a second, {} workers with leases of {} ms",
            self.producers, self.rate, self.workers, self.lease_ms
        )?;
        if let Some(events) = self.events {
            writeln!(f, "  {events} events a second to three subscriptions")?;
        }
        if let Some(sagas) = self.sagas {
            writeln!(
                f,
                "  {sagas} sagas{}",
                if self.choices { " with conditions, items and steps in doubt" } else { "" }
            )?;
        }
        if self.migrations {
            writeln!(f, "  the sagas are moved to another version")?;
        }
        if let Some(charges) = self.charges {
            writeln!(f, "  {charges} charges")?;
        }
        if self.cursors {
            writeln!(f, "  catch-ups, replays, and sagas that events drive")?;
        }
        if self.races {
            writeln!(f, "  acks that race with the end of their lease")?;
        }
        if self.keys {
            writeln!(f, "  keys with limits and rules that change")?;
        }
        if self.region {
            writeln!(f, "  in place of that load: sagas, two archivers, a standby, and the loss of the region")?;
        }
        if self.second_group {
            writeln!(f, "  a second Raft group")?;
        }
        writeln!(f, "  faults for {} ms with pauses up to {} ms: {:?}", self.safety_ms, self.calm_ms, self.kinds)?;
        if self.plain {
            writeln!(f, "  the nodes draw their random numbers from the operating system")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_follow_from_the_seed() {
        assert_eq!(Options::of(9), Options::of(9));
        assert_ne!(Options::of(9), Options { seed: 9, ..Options::of(10) });
    }

    #[test]
    fn a_recorded_regression_keeps_the_load_under_which_it_failed() {
        let lines = include_str!("../seeds/regressions.txt").lines();
        let seeds: Vec<u64> = lines.filter_map(|line| line.split(' ').next()?.parse().ok()).collect();
        assert!(seeds.iter().all(|seed| !Options::of(*seed).cursors), "{seeds:?}");
        let of_region: Vec<u64> = seeds.into_iter().filter(|seed| Options::of(*seed).region).collect();
        assert_eq!(of_region, [167, 1155]);
    }

    #[test]
    fn no_seed_gets_keys_or_migrations_after_it_was_recorded() {
        let regressions = include_str!("../seeds/regressions.txt").lines().map(|line| line.split(' ').next());
        let planted = include_str!("../seeds/planted.txt").lines().map(|line| line.split(' ').nth(1));
        let seeds: Vec<u64> = regressions.chain(planted).filter_map(|word| word?.parse().ok()).collect();
        assert!(seeds.len() > 40, "{seeds:?}");
        assert_eq!(seeds.iter().filter(|seed| Options::of(**seed).keys).collect::<Vec<_>>(), [&357]);
        assert!(seeds.iter().all(|seed| !Options::of(*seed).migrations), "{seeds:?}");
    }
}
