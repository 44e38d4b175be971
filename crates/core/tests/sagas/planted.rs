//! Planted bugs: for each rule of "What must hold in any crash" there is a history that fails with the bug, and passes without.

use ticketrail_core::planted::Bug;

use crate::planting;

/// Each bug of the sagas, with a test that catches it.
const CAUGHT: [(Bug, &str); 11] = [
    (Bug::CancelAfterEnd, "sagas::histories::what_has_ended_is_over"),
    (Bug::UndoUnordered, "sagas::histories::an_order_is_undone_in_reverse"),
    (Bug::UnknownNotUndone, "sagas::histories::a_step_beside_a_failing_one_is_in_backoff"),
    (Bug::PivotCancelled, "sagas::histories::the_pivots_worker_dies_and_the_shopper_cancels"),
    (Bug::PurgeUnheard, "sagas::histories::the_queue_of_a_leased_step_is_deleted"),
    (Bug::AckMovesLater, "sagas::histories::an_order_is_undone_in_reverse"),
    (Bug::SkippedUndone, "sagas::orders::conditions::a_skipped_payment_is_not_voided"),
    (Bug::ConditionErrorSkips, "sagas::orders::conditions::a_missing_output_fails_the_step_that_reads_it"),
    (Bug::ItemNotUndone, "sagas::orders::items::two_equal_lines_are_reserved_and_released_twice"),
    (Bug::DoubtNotUndone, "sagas::orders::doubt::a_saga_completes_only_after_the_undo_of_a_step_in_doubt"),
    (Bug::ConditionByReplica, "sagas::orders::conditions::replicas_agree_on_every_condition"),
];

#[test]
fn each_bug_is_caught() -> std::io::Result<()> {
    planting::are_caught(Bug::OF_SAGAS, &CAUGHT)
}

#[test]
fn each_bug_of_migrations_is_caught() -> std::io::Result<()> {
    let caught = [
        (Bug::SetKeepsNumbers, "sagas::orders::migrations::steps::what_became_of_each_step_stays_with_its_name"),
        (Bug::OutputKeepsNumber, "sagas::orders::migrations::steps::outputs_stay_with_their_names"),
        (Bug::TimerKeepsNumber, "sagas::orders::migrations::steps::deadlines_windows_and_pauses_keep_their_ends"),
        (Bug::MovedForgetsLease, "sagas::orders::migrations::messages::a_moved_message_that_was_leased_is_undone"),
    ];
    planting::are_caught(Bug::OF_MIGRATIONS, &caught)
}
