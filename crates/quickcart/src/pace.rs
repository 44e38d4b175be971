//! When the next shopper comes. A shop that is fed faster than it works cancels all its orders, because each one expires while it
//! waits. So an adaptive pace slows down to what the machine can do.

use std::collections::VecDeque;
use std::time::Duration;

use ticketrail_client::Error;
use ticketrail_client::saga::Saga;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// As many orders may be under way as have ended within this time. So that is about how long one takes in an overloaded shop.
const RECENT: Duration = Duration::from_secs(5);
/// So many more may be under way, which lets the flow begin and grow.
const HEADROOM: u64 = 100;
/// So many orders come each second even without room. Longer gaps would look like a write outage in the demo's report.
pub(crate) const LEAST_RATE: u32 = 10;
/// How often the orders that have ended are counted.
const COUNT_EVERY: Duration = Duration::from_millis(250);

/// The flow of orders.
#[derive(Debug)]
pub(crate) struct Pace {
    every: Duration,
    /// When the first place was due, plus all waits for room: the flow does not make up for them.
    opened: Instant,
    /// How many sagas the orders so far start, and how many they may start.
    started: u64,
    allowed: watch::Receiver<u64>,
}

impl Pace {
    /// `rate` orders a second, whatever becomes of them.
    pub(crate) fn fixed(rate: u32) -> Self {
        Self::new(rate, watch::channel(u64::MAX).1)
    }

    /// At most `rate` orders a second, and fewer while their sagas pile up.
    pub(crate) fn adaptive(rate: u32, orders: Saga) -> Self {
        Self::following(rate, move || {
            let orders = orders.clone();
            async move { orders.counts().await.map(|counts| counts.completed + counts.compensated + counts.stuck) }
        })
    }

    /// `count` says how many sagas have ended.
    fn following<F>(rate: u32, count: impl Fn() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<u64, Error>> + Send,
    {
        let (sender, allowed) = watch::channel(HEADROOM);
        tokio::spawn(async move {
            let (mut counts, mut has_failed) = (Counts::default(), false);
            while !sender.is_closed() {
                let ended = count().await;
                match &ended {
                    Ok(ended) => _ = sender.send_replace(counts.allowed(Instant::now(), *ended)),
                    Err(_) if has_failed => {}
                    Err(error) => {
                        eprintln!("checkout slows down, since it cannot count the orders that have ended: {error}")
                    }
                }
                has_failed = ended.is_err();
                sleep(COUNT_EVERY).await;
            }
        });
        Self::new(rate, allowed)
    }

    fn new(rate: u32, allowed: watch::Receiver<u64>) -> Self {
        Self { every: Duration::from_secs(1) / rate, opened: Instant::now(), started: 0, allowed }
    }

    /// Waits for the turn of the order with this place in the flow.
    pub(crate) async fn turn(&mut self, place: u32, starts_saga: bool) {
        let due = self.opened + self.every * place;
        sleep_until(due).await;
        self.started += u64::from(starts_saga);
        if self.started > *self.allowed.borrow() {
            let room = self.allowed.wait_for(|allowed| self.started <= *allowed);
            let _ = timeout((Duration::from_secs(1) / LEAST_RATE).saturating_sub(self.every), room).await;
            self.opened += due.elapsed();
        }
    }
}

/// The recent counts of ended sagas, the oldest first.
#[derive(Debug, Default)]
struct Counts {
    /// The first count. These sagas are from an earlier run.
    first: Option<u64>,
    recent: VecDeque<(Instant, u64)>,
}

impl Counts {
    /// Takes a count, and returns how many sagas may have started by now.
    fn allowed(&mut self, now: Instant, ended: u64) -> u64 {
        let ended = ended.saturating_sub(*self.first.get_or_insert(ended));
        self.recent.retain(|(at, _)| now - *at <= RECENT);
        self.recent.push_back((now, ended));
        let earlier = self.recent.front().map_or(ended, |(_, earlier)| *earlier);
        ended + ended.saturating_sub(earlier) + HEADROOM
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// What came of feeding a shop.
    #[derive(Debug, Default)]
    struct Fed {
        took: Duration,
        slowest_order: Duration,
        longest_gap: Duration,
    }

    /// Feeds 5,000 orders to a shop that ends `capacity` a second, each after a second at the earliest. Every tenth starts no saga.
    async fn feed(rate: u32, capacity: u32, is_adaptive: bool) -> Fed {
        let ends = Arc::new(Mutex::new(Vec::<Instant>::new()));
        let counted = Arc::clone(&ends);
        let count = move || {
            let ended = counted.lock().expect("locked").partition_point(|end| *end <= Instant::now());
            std::future::ready(Ok(9_000 + ended as u64))
        };
        let mut pace = if is_adaptive { Pace::following(rate, count) } else { Pace::fixed(rate) };
        let (opened, mut fed) = (Instant::now(), Fed::default());
        for place in 0..5_000 {
            let starts_saga = place % 10 != 0;
            pace.turn(place, starts_saga).await;
            fed.longest_gap = fed.longest_gap.max(opened.elapsed().saturating_sub(fed.took));
            fed.took = opened.elapsed();
            if starts_saga {
                let (now, mut ends) = (Instant::now(), ends.lock().expect("locked"));
                let end = ends.last().map_or(now, |last| *last + SECOND / capacity).max(now + SECOND);
                fed.slowest_order = fed.slowest_order.max(end - now);
                ends.push(end);
            }
        }
        fed
    }

    #[tokio::test(start_paused = true)]
    async fn a_shop_that_keeps_up_gets_the_whole_rate() {
        assert_eq!(feed(67, 200, true).await.took.as_secs(), 74);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_shop_stays_busy_and_its_orders_do_not_expire() {
        for (rate, capacity) in [(67, 40), (67, 15), (929, 40), (929, 300)] {
            let fed = feed(rate, capacity, true).await;
            assert!(fed.slowest_order < 13 * SECOND, "{rate}, {capacity}: {fed:?}");
            assert!(fed.took < SECOND * 4_500 / capacity + SECOND, "{rate}, {capacity}: {fed:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_for_room_does_not_look_like_an_outage() {
        let fed = feed(67, 1, true).await;
        assert!(fed.took > 400 * SECOND && fed.longest_gap < Duration::from_millis(110), "{fed:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_fixed_rate_overloads_a_slow_shop() {
        let fed = feed(67, 40, false).await;
        assert!(fed.took.as_secs() == 74 && fed.slowest_order > 30 * SECOND, "{fed:?}");
    }
}
