//! Golden scripts: one behaviour each, reading like a transcript. `UPDATE_GOLDENFILES=1` writes the answers anew; read
//! them before committing. The naive model explains every reply here too, and each log is replayed at its end.

use crate::transcript::ScriptRunner;

macro_rules! scripts {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() -> std::io::Result<()> {
                #[cfg(feature = "planted")]
                crate::planting::plant_named();
                goldenscript::run(&mut ScriptRunner::default(), concat!("tests/golden/", stringify!($name)))
            }
        )*

        /// A script that no test runs would be a lie.
        #[test]
        fn every_script_is_run() -> std::io::Result<()> {
            let mut found = Vec::new();
            for entry in std::fs::read_dir("tests/golden")? {
                found.push(entry?.file_name().to_string_lossy().into_owned());
            }
            found.sort();
            let mut run = vec![$(stringify!($name).to_owned()),*];
            run.sort();
            assert_eq!(found, run);
            Ok(())
        }
    };
}

scripts! {
    attempts_run_out
    attempts_used_up
    audit_log
    auto_ack_takes_for_good
    backoff_doubles
    batch_is_one_entry
    bounds_bytes
    bounds_depth
    breakers_open_and_close
    breakers_open_by_hand
    cancel_takes_away
    clock_new_term
    clock_outage
    clock_steps
    close_refuses_enqueues
    commit_falls_whole
    commit_happens_whole
    commit_is_done_once
    commit_parts_in_order
    commit_takes_the_place_it_frees
    commits_that_ack_pass_bounds
    copies_are_messages
    copies_keep_their_event_ids
    create_and_update
    dead_letters_keep_their_ids
    dead_letters_move_always
    dead_letters_stay
    dedup_ids_are_freed
    dedup_ids_are_remembered
    dedup_ids_tell_of_the_first
    dedup_window_ends
    delay_is_never_early
    delete_voids_leases
    dependencies_are_named
    dependencies_share_slots
    events_are_published_once
    events_go_to_every_subscription
    events_need_a_topic
    exhausted_messages_are_dropped
    expired_become_dead_letters
    expired_messages_and_leases
    extend_up_to_twelve_hours
    failure_window_tumbles
    first_enqueue_makes_the_queue
    full_subscriptions
    group_failure_blocks
    group_failure_continues
    group_failure_takes_the_group
    group_head_parks_its_group
    groups_block_by_default
    groups_go_in_line
    groups_take_due_messages_first
    groups_wait_for_a_reserved_position
    held_messages_count_nothing
    history_keeps_sixteen
    keys_are_held_by_workers
    keys_are_listed
    keys_are_paused
    keys_are_paused_for_a_time
    keys_are_selected
    keys_are_turned_off
    keys_are_turned_on
    keys_come_after_priorities
    keys_come_from_messages
    keys_hash_long_values
    keys_keep_groups_in_order
    keys_keep_the_usual_order
    keys_keep_their_credit
    keys_leave_room
    keys_let_moves_pass_their_depth
    keys_limit_depth
    keys_limit_leases
    keys_limit_rates
    keys_of_a_namespace
    keys_outlive_a_purge
    keys_pass_expired_messages
    keys_refused
    keys_share_a_breaker
    keys_share_deliveries_not_time
    keys_take_turns
    leases_expire
    lost_leases
    malformed_keys
    malformed_requests
    max_wait_by_expected_rate
    max_wait_by_measured_rate
    messages_say_what_holds_them
    nack_delay
    nack_permanent
    namespaces_have_defaults
    no_secret_no_service
    order_of_delivery
    outcomes_are_found_by_dedup_id
    outcomes_are_retained
    outcomes_of_dead_letters
    parts_stand_alone
    pause_stops_delivery
    peek_and_get
    peek_filters
    plain_life
    priorities_come_first
    purge_empties_lines
    purge_lets_leases_finish
    rates_leave_out_quiet_times
    rates_save_a_burst
    receive_limits
    redrive_counts_causes
    redrive_keeps_its_rate
    redrive_leaves_a_group_that_fails_again
    redrive_leaves_what_cannot_go
    redrive_takes_back
    redrive_takes_none_twice
    redrive_waits_for_room
    redriven_groups_keep_their_order
    redriven_heads_return
    redriven_ids_are_held
    redriven_messages_keep_their_policy
    refused_enqueues_make_no_queue
    refused_enqueues_measure_nothing
    release_counts_nothing
    requests_are_done_once
    requests_without_a_session
    reschedule_moves_the_time
    retry_after_by_rate
    retry_policy_of_its_own
    schedules_overlap
    schedules_pause
    schedules_publish_events
    schedules_put_again
    schedules_refused
    schedules_run
    schedules_without_a_queue
    session_window
    sessions_end
    settings_of_the_whole_queue
    several_queues_in_order
    shed_by_value
    singletons_acquired_once
    singletons_fence_requests
    singletons_have_one_holder
    singletons_leave_notes
    ttl_ends_messages
}

/// Planted bugs, each with the script that catches it.
#[cfg(feature = "planted")]
mod planted {
    use ticketrail_core::planted::Bug;

    #[test]
    fn each_bug_is_caught() -> std::io::Result<()> {
        let caught = [
            (Bug::OneOverBound, "golden::bounds_depth"),
            (Bug::RedriveTwice, "golden::redrive_takes_none_twice"),
            (Bug::CauseKept, "golden::redrive_counts_causes"),
            (Bug::AcceptOldEpoch, "golden::singletons_fence_requests"),
        ];
        crate::planting::are_caught(Bug::OF_SCRIPTS, &caught)
    }
}
