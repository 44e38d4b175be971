//! Times: `2026-12-24T18:00:00Z`, `2026-12-24 18:00`, `2026-12-24T18:00[Europe/Berlin]`.

use std::time::SystemTime;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use crate::quoted;

/// Parses a time with an offset, or with the name of a zone in brackets. With neither, it is in the zone of this machine.
pub fn time(text: &str) -> Result<SystemTime, String> {
    in_zone(text, || match TimeZone::try_system() {
        Ok(zone) => Ok(zone),
        // A machine without a zone, such as a small container, has UTC.
        Err(_) => std::env::var_os("TZ").map_or(Ok(TimeZone::UTC), |name| Err(name.to_string_lossy().into_owned())),
    })
}

/// `local` gives the zone of this machine, or its unknown name.
fn in_zone(text: &str, local: impl FnOnce() -> Result<TimeZone, String>) -> Result<SystemTime, String> {
    let wrong = || {
        format!(
            "expected a time such as 2026-12-24T18:00:00Z, 2026-12-24T18:00[Europe/Berlin] or 2026-12-24T18:00 (in this \
             machine's zone), but got {}",
            quoted(text)
        )
    };
    let text = text.trim();
    let at = if let Ok(at) = text.parse::<Timestamp>() {
        at
    } else {
        let civil: DateTime = text.parse().map_err(|_| wrong())?;
        let zoned = match zone_in_brackets(text) {
            Some(name) => text.parse::<ZonedDateTime>().map_err(|_| {
                format!("expected a time zone such as Europe/Berlin, but there is none called {}", quoted(name))
            })?,
            None => {
                let zone = local().map_err(|name| {
                    format!(
                        "expected a time zone such as Europe/Berlin in the variable TZ, but there is none called {}; correct it, \
                         or give the time an offset",
                        quoted(&name)
                    )
                })?;
                civil.to_zoned_datetime(zone).map_err(|_| wrong())?
            }
        };
        zoned.timestamp()
    };
    at.try_into().map_err(|_| wrong())
}

/// What the first brackets hold, unless it is another annotation, such as a calendar.
fn zone_in_brackets(text: &str) -> Option<&str> {
    Some(text.split_once('[')?.1.split_once(']')?.0).filter(|name| !name.contains('='))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn in_berlin(text: &str) -> Result<SystemTime, String> {
        in_zone(text, || Ok(TimeZone::get("Europe/Berlin").expect("a zone")))
    }

    #[test]
    fn an_offset_goes_before_a_zone_and_a_zone_before_the_machine() {
        let noon = SystemTime::UNIX_EPOCH + Duration::from_secs(12 * 3_600);
        for text in [
            "1970-01-01T12:00:00Z",
            " 1970-01-01 12:00z\r",
            "1970-01-01T14:00:00+02:00",
            "1970-01-01T07:00-05:00[America/New_York]",
            "1970-01-01T07:00[America/New_York]",
            "1970-01-01 13:00",
        ] {
            assert_eq!(in_berlin(text), Ok(noon), "{text}");
        }
    }

    #[test]
    fn an_unknown_zone_is_not_taken_for_another() {
        assert!(in_berlin("2026-12-24T18:00[America/New_Yrok]").is_err_and(|error| error.contains("New_Yrok")));
        let unknown = || Err("Europe/Berln".to_owned());
        assert!(
            in_zone("2026-12-24T18:00", unknown).is_err_and(|error| error.contains("TZ") && error.contains("Berln"))
        );
        assert!(in_zone("2026-12-24T18:00Z", unknown).is_ok());
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for text in ["", "noon", "18:00", "2026-13-01T00:00:00Z", "01/02/2026", "1798327305", "2026-12-24 18:00 EST"] {
            assert!(in_berlin(text).is_err_and(|error| error.starts_with("expected a time such as")), "{text}");
        }
    }
}
