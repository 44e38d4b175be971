//! How many calls are in progress on the HTTP port.

use std::collections::HashMap;

use parking_lot::Mutex;

/// Places for calls in progress. A caller may have as many as are still free: so one alone gets half of them, and there is always room
/// for another one, whatever the others do.
#[derive(Debug)]
pub(super) struct Places {
    all: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    all: usize,
    by_caller: HashMap<String, usize>,
}

/// A call in progress. Dropping this frees its place.
#[derive(Debug)]
pub(super) struct Place<'a> {
    places: &'a Places,
    caller: String,
}

impl Places {
    pub(super) fn new(all: usize) -> Self {
        Self { all, taken: Mutex::default() }
    }

    /// `None`: the caller has its share.
    pub(super) fn take(&self, caller: String) -> Option<Place<'_>> {
        let Taken { all, by_caller } = &mut *self.taken.lock();
        let own = by_caller.get(&caller).copied().unwrap_or(0);
        if own >= self.all.saturating_sub(*all) {
            return None;
        }
        *all += 1;
        by_caller.insert(caller.clone(), own + 1);
        Some(Place { places: self, caller })
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let Taken { all, by_caller } = &mut *self.places.taken.lock();
        *all -= 1;
        if let Some(own) = by_caller.get_mut(&self.caller) {
            *own -= 1;
            if *own == 0 {
                by_caller.remove(&self.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_that_takes_all_it_can_leaves_room_for_others() {
        let places = Places::new(512);
        let take = |caller: &str| std::iter::from_fn(|| places.take(caller.to_owned())).collect::<Vec<_>>();
        let (greedy, second, third) = (take("greedy"), take("second"), take("third"));
        assert_eq!([&greedy, &second, &third].map(Vec::len), [256, 128, 64]);
        drop((greedy, second, third));
        let Taken { all, by_caller } = &*places.taken.lock();
        assert_eq!((*all, by_caller.len()), (0, 0));
    }
}
