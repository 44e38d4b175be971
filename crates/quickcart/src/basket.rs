//! What a shopper has chosen: the body of the event `OrderPlaced`, and so the input of the saga.
//!
//! The data set says only how many CDs an order had, and what they cost. The lines and the way of delivery are made up from
//! that, and are the same in each run.

use serde::{Deserialize, Serialize};
use ticketrail_demo::orders::Order;

/// The most lines of an order.
const LINES: u32 = 3;
/// Of a thousand shoppers, how many collect their order from the store.
const PICK_UPS: u64 = 100;

/// An order with its lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Basket {
    /// The whole order. Most workers read only this.
    #[serde(flatten)]
    pub(crate) order: Order,
    /// The saga reserves each of these on its own.
    pub(crate) lines: Vec<Line>,
    /// Whether the shopper collects it. Then the saga skips the courier.
    pub(crate) pick_up: bool,
}

/// The CDs of one title. The worker of a line gets only this, and not the whole basket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Line {
    /// Its number in the order, from 0.
    pub(crate) line: u32,
    /// Its part of the order's CDs and of the total.
    #[serde(flatten)]
    pub(crate) part: Order,
}

impl Basket {
    /// The basket of an order. Each line has one CD, but the first has all that are left.
    pub(crate) fn of(order: &Order) -> Self {
        let others = order.items.clamp(1, LINES) - 1;
        let price = order.cents / u64::from(order.items.max(1));
        let line = |line| {
            let (items, cents) = match line {
                0 => (order.items - others, order.cents - price * u64::from(others)),
                _ => (1, price),
            };
            Line { line, part: Order { items, cents, ..order.clone() } }
        };
        Self {
            order: order.clone(),
            lines: (0..=others).map(line).collect(),
            pick_up: order.is_among(PICK_UPS, "pick-up"),
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_demo::orders::orders;

    use super::*;

    #[test]
    fn the_lines_add_up_to_the_order() {
        let baskets: Vec<Basket> = orders(5_000).expect("readable").iter().map(Basket::of).collect();
        for Basket { order, lines, .. } in &baskets {
            assert_eq!(lines.iter().map(|line| line.part.items).sum::<u32>(), order.items);
            assert_eq!(lines.iter().map(|line| line.part.cents).sum::<u64>(), order.cents);
            assert!(lines.iter().all(|line| line.part.items > 0), "{lines:?}");
        }
        assert!(baskets.iter().any(|basket| basket.lines.len() == 3));
        assert!((400..600).contains(&baskets.iter().filter(|basket| basket.pick_up).count()));
    }
}
