//! Planted bugs of dependencies: for each there is a history that fails with it, and passes without.

use ticketrail_core::planted::Bug;

use crate::planting;

/// Each bug, with a test that catches it.
const CAUGHT: [(Bug, &str); 2] = [
    (Bug::SlotsLeak, "partners::a_queue_with_five_hundred_leases_is_deleted"),
    (Bug::OldLeaseCloses, "partners::two_hundred_leases_are_out_when_the_breaker_opens"),
];

#[test]
fn each_bug_is_caught() -> std::io::Result<()> {
    planting::are_caught(Bug::OF_DEPENDENCIES, &CAUGHT)
}
