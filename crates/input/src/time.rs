//! Times: `2026-12-24T18:00:00Z`, `2026-12-24 18:00`, `2026-12-24T18:00[Europe/Berlin]`.

mod printed;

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

/// As [`time`], but refuses a time without a zone: for a moment that was read off another machine, whose zone may differ.
pub fn zoned_time(text: &str) -> Result<SystemTime, String> {
    let mut is_local = false;
    let at = in_zone(text, || {
        is_local = true;
        Ok(TimeZone::UTC)
    });
    at.ok().filter(|_| !is_local).ok_or_else(|| {
        format!(
            "expected a time with a zone, such as 2026-12-24T18:00:00Z or 2026-12-24T18:00[Europe/Berlin], but got {}",
            quoted(text)
        )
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
        let civil: DateTime = match text.parse() {
            Ok(civil) => civil,
            Err(error) => {
                let is_iso = text.bytes().take(5).map(|byte| byte.is_ascii_digit()).eq([true, true, true, true, false]);
                let at = printed::parse(text).map_err(|cause| {
                    let cause = cause.or_else(|| is_iso.then(|| error.to_string()));
                    cause.map_or_else(wrong, |cause| format!("{}: {cause}", wrong()))
                })?;
                return at.try_into().map_err(|_| wrong());
            }
        };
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

    #[test]
    fn a_time_that_needs_a_zone_is_refused_without_one() {
        assert_eq!(zoned_time("2026-12-24T19:00[Europe/Berlin]"), time("2026-12-24T18:00:00Z"));
        assert_eq!(zoned_time("2026-12-24 19:00:00+01:00"), time("2026-12-24T18:00:00Z"));
        for text in ["2026-12-24T18:00:00", "2026-12-24", "yesterday"] {
            assert!(zoned_time(text).is_err_and(|error| error.contains("with a zone")), "{text}");
        }
    }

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
    fn times_are_read_as_databases_and_languages_print_them() {
        let at = |text: &str| SystemTime::try_from(text.parse::<Timestamp>().expect("a time")).expect("a time");
        let fractions = [
            // PostgreSQL.
            "2026-12-04 08:05:09.12+00",
            "2026-12-04 13:35:09.12+05:30",
            "Fri Dec 04 08:05:09.12 2026 UTC",
            "Fri 04 Dec 05:05:09.12 2026 -03",
            "04.12.2026 08:05:09.12 UTC",
            // Go.
            "2026-12-04 08:05:09.12 +0000 UTC",
            "2026-12-04 09:05:09.12 +0100 CET m=+0.000012501",
            "2026-12-04 05:05:09.12 -0300 -03",
            // Java.
            "2026-12-04T09:05:09.120+01:00[Europe/Berlin]",
            "2026-12-04T08:05:09.120Z[UTC]",
            "2026-12-04T09:05:09.120+01:00[GMT+01:00]",
            // Python.
            "2026-12-04 08:05:09.120000+00:00",
            // Rust.
            "2026-12-04 08:05:09.120 UTC",
            "2026-12-04 09:05:09.120 +01:00",
            "2026-12-04 8:05:09.12 +00:00:00",
        ];
        for text in fractions {
            assert_eq!(in_berlin(text), Ok(at("2026-12-04T08:05:09.12Z")), "{text}");
        }
        let whole = [
            "2026-12-04 08:05:09 +0000 UTC",
            "Fri Dec 04 08:05:09 UTC 2026",
            "Fri Dec  4 08:05:09 UTC 2026",
            "Fri Dec 04 05:05:09 GMT-03:00 2026",
            "Fri Dec 04 2026 13:35:09 GMT+0530 (India Standard Time)",
            "Fri, 04 Dec 2026 08:05:09 GMT",
            "Fri, 4 Dec 2026 09:05:09 +0100",
        ];
        for text in whole {
            assert_eq!(in_berlin(text), Ok(at("2026-12-04T08:05:09Z")), "{text}");
        }
    }

    #[test]
    fn an_error_names_its_cause() {
        for (text, cause) in [
            ("Fri Dec 04 08:05:09 IST 2026", "is an abbreviation"),
            ("2026-12-04 08:05:09 CST", "is an abbreviation"),
            ("Fri Dec 04 08:05:09 2026", "needs an offset"),
            ("12/04/2026 08:05:09 UTC", "the day from the month"),
            ("2026-12-04 08:05:09 +9900", "is not an offset"),
            ("2026-02-30 08:05:09+00", "day"),
        ] {
            let error = in_berlin(text).expect_err(text);
            assert!(error.split_once(text).is_some_and(|(_, behind)| behind.contains(cause)), "{error}");
        }
    }

    #[test]
    fn no_word_that_changes_a_time_is_passed_over() {
        for text in [
            "2026-12-04 08:05:09+00 BC",
            "2026-12-04 08:05:09 PM +0000",
            "2026-12-04 08:05:09 UTC +0100",
            "Sat Dec 04 08:05:09 UTC 2026",
        ] {
            assert!(in_berlin(text).is_err(), "{text}");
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
