//! Deprecated names of settings and metrics, as commit f353e50a has them.
//! docs/how-to/upgrade-from-f353e50a.md lists them.

/// Keys of the configuration, old and new. The old one is read in a file and as a variable. `rail` has the old flags.
pub(crate) const KEYS: [(&str, &str); 1] = [("parked_receives", "max_waiting_receives")];

/// A metric that is also reported under its old name.
pub(crate) struct OldMetric {
    pub(crate) old: &'static str,
    pub(crate) new: &'static str,
    pub(crate) help: &'static str,
}

macro_rules! metrics {
    ($($old:literal => $new:literal,)+) => {
        &[$(OldMetric { old: $old, new: $new, help: concat!("Deprecated: the old name of ", $new, ".") },)+]
    };
}

pub(crate) const METRICS: &[OldMetric] = metrics! {
    "ticketrail_node_cut_off" => "ticketrail_node_isolated",
    "ticketrail_parked_receives" => "ticketrail_waiting_receives",
    "ticketrail_queues_cut" => "ticketrail_queues_truncated",
};
