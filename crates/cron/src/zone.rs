//! Time zones by their names. They come with the program: the files of a machine may be missing or older, and then a schedule
//! would run at another time, or never, once another node leads.

use std::sync::LazyLock;

use jiff::tz::{TimeZone, TimeZoneDatabase};

use crate::TimingError;

static ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

/// The time zone with this IANA name.
pub(crate) fn find(name: &str) -> Result<TimeZone, TimingError> {
    if name.eq_ignore_ascii_case("utc") {
        return Ok(TimeZone::UTC);
    }
    ZONES.get(name).map_err(|_| {
        // `Etc/GMT+2` would be no hint for `GMT+2`: it is two hours behind UTC.
        if is_offset(name) {
            TimingError::Offset(name.to_owned())
        } else {
            TimingError::Zone { got: name.to_owned(), hint: similar(name) }
        }
    })
}

/// Whether it is like `GMT+2`, `UTC-03:30` or `+0100`.
fn is_offset(name: &str) -> bool {
    name.split(['+', '-']).skip(1).any(|rest| rest.trim_start().starts_with(|sign: char| sign.is_ascii_digit()))
}

/// The ends of names that are no places. `WEST` is the summer time of Lisbon, not `Australia/West`.
const NO_PLACES: [&str; 8] = ["act", "center", "continental", "east", "general", "north", "south", "west"];

/// The names that end as this one does, such as `Europe/Berlin` for `berlin`.
fn similar(name: &str) -> Option<String> {
    let city = |name: &str| name.rsplit('/').next().unwrap_or(name).trim().replace(' ', "_").to_ascii_lowercase();
    let wanted = Some(city(name)).filter(|wanted| !NO_PLACES.contains(&wanted.as_str()))?;
    let names = ZONES.available().map(|known| known.to_string());
    let similar: Vec<String> = names.filter(|known| known.contains('/') && city(known) == wanted).collect();
    (!similar.is_empty()).then(|| similar.join(" or "))
}
