//! Events drive a saga: histories that broke drafts of the design, the rules one by one, and a law over random histories.

mod histories;
mod law;
mod rules;
pub(crate) mod shop;
mod versions;

/// For each planted bug of events there is a test that fails with it, and passes without.
#[cfg(feature = "planted")]
#[test]
fn each_bug_is_caught() -> std::io::Result<()> {
    use ticketrail_core::planted::Bug;
    let caught = [
        (Bug::EarlySignalLost, "saga_events::law::an_event_changes_a_saga_as_one_call_does_or_is_a_dead_letter"),
        (Bug::HistoryStartsSaga, "saga_events::histories::history_starts_no_saga"),
    ];
    crate::planting::are_caught(Bug::OF_EVENTS, &caught)
}
