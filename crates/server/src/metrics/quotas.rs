//! What was refused because of a quota of the access file, for each identity of that file.

use ticketrail_api::QuotaRefusals;

use super::page::Family;

pub(super) fn refusals(refusals: Vec<QuotaRefusals>) -> Family {
    let samples = refusals.into_iter().map(|QuotaRefusals { identity, quota, count }| {
        (vec![("identity", identity), ("quota", quota.name().to_owned())], count)
    });
    Family::counters(
        "ticketrail_quota_refusals",
        "Requests that would have exceeded a quota in the access file, by identity and quota.",
        samples,
    )
}
