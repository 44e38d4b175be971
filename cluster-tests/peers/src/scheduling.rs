//! What the kernel's scheduler has counted for some processes. It is exact enough for the cost of a single message.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;

use anyhow::Context as _;

/// For each thread: how long it has run, in nanoseconds, and how often it got a processor.
#[derive(Debug)]
pub(crate) struct Scheduling(BTreeMap<OsString, [u64; 2]>);

/// What some processes have used between two readings.
#[derive(Debug, PartialEq)]
pub(crate) struct Cost {
    pub(crate) cpu_micros: f64,
    pub(crate) switches: f64,
}

impl Scheduling {
    /// Reads `schedstat` of each thread of these processes.
    pub(crate) fn of(processes: impl IntoIterator<Item = u32>) -> anyhow::Result<Self> {
        let mut threads = BTreeMap::new();
        for process in processes {
            for thread in fs::read_dir(format!("/proc/{process}/task"))? {
                let thread = thread?;
                // The thread may just have ended.
                let Ok(text) = fs::read_to_string(thread.path().join("schedstat")) else { continue };
                let number = |at| text.split_whitespace().nth(at)?.parse::<u64>().ok();
                let counts =
                    number(0).zip(number(2)).with_context(|| format!("expected three numbers, but got {text:?}"))?;
                threads.insert(thread.file_name(), counts.into());
            }
        }
        anyhow::ensure!(!threads.is_empty(), "expected /proc/PID/task/*/schedstat, but this kernel has none");
        Ok(Self(threads))
    }

    /// The cost since an `earlier` reading. Threads that have ended meanwhile are left out.
    pub(crate) fn since(&self, earlier: &Self) -> Cost {
        let sum = |at: usize| {
            let before = |thread| earlier.0.get(thread).map_or(0, |counts| counts[at]);
            self.0.iter().map(|(thread, counts)| counts[at].saturating_sub(before(thread))).sum::<u64>() as f64
        };
        Cost { cpu_micros: sum(0) / 1_000.0, switches: sum(1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_thread_counts_in_full_and_an_ended_one_not_at_all() {
        let reading =
            |threads: [(&str, [u64; 2]); 2]| Scheduling(threads.map(|(id, counts)| (id.into(), counts)).into());
        let earlier = reading([("1", [5_000, 10]), ("2", [9_000_000, 900])]);
        let later = reading([("1", [8_000, 14]), ("3", [1_000, 1])]);
        assert_eq!(later.since(&earlier), Cost { cpu_micros: 4.0, switches: 5.0 });
    }

    #[test]
    fn each_wait_of_this_process_is_a_switch() {
        let earlier = Scheduling::of([std::process::id()]).expect("a reading");
        (0..10).for_each(|_| ticketrail_poll::pass(std::time::Duration::from_millis(2)));
        let cost = Scheduling::of([std::process::id()]).expect("a reading").since(&earlier);
        assert!(cost.switches >= 10.0 && cost.cpu_micros > 0.0, "{cost:?}");
    }
}
