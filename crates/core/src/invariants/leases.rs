//! Every lease has its message, copies it correctly, and ends at most 12 h after its grant.

use super::Image;
use crate::first_release::leftovers;
use crate::limits;

pub(super) fn check(image: &Image) -> Result<(), String> {
    for (at, lease) in image.live_leases() {
        let Some((_, message)) = image.messages.get(at) else {
            return Err(format!("the lease of {at:?} has no message"));
        };
        if (lease.size, lease.body, lease.moved) != (message.size, message.body, message.origin.is_some()) {
            return Err(format!("the lease of {at:?} says {lease:?}, but the message says {message:?}"));
        }
        let may_differ = image.is_from_first_release && leftovers::is_ordered_dead_letter(message);
        if lease.needs_record != message.needs_record() && !may_differ {
            return Err(format!(
                "the lease of {at:?} says needs_record: {}, but the message says {message:?}",
                lease.needs_record
            ));
        }
        let state = image.states.get(at);
        if lease.has_report != state.is_some_and(|state| state.has_report) {
            return Err(format!("the lease of {at:?} and its state differ in whether there is a report"));
        }
        if lease.has_state != state.is_some() || lease.history != state.map_or(0, |s| s.history) {
            return Err(format!("the lease of {at:?} says {lease:?}, but its state is {state:?}"));
        }
        if lease.deadline_ms > lease.granted_lease_ms + limits::LEASE_MAX_MS {
            return Err(format!("the lease of {at:?} ends more than 12 h after its grant: {lease:?}"));
        }
        if lease.granted_index > image.header.index {
            return Err(format!("the lease of {at:?} was granted by an entry to come: {lease:?}"));
        }
    }
    Ok(())
}
