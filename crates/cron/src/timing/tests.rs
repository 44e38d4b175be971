//! The days on which clocks are changed, and what may be wrong with an expression.

use jiff::civil::DateTime;
use proptest::prelude::*;

use super::*;

/// Local time, with its offset where the clock shows a time twice: `2026-03-29T03:00+02:00`.
fn shown(timing: &Timing, ms: u64) -> String {
    let at = Timestamp::from_millisecond(ms as i64).unwrap();
    let offset = timing.zone.to_offset(at).seconds() / 60;
    let local = timing.zone.to_datetime(at);
    let sign = if offset < 0 { '-' } else { '+' };
    format!("{}{sign}{:02}:{:02}", local.strftime("%m-%dT%H:%M:%S"), offset.abs() / 60, offset.abs() % 60)
}

/// The first `count` times from a local time on.
fn times(expression: &str, zone: &str, from: &str, count: usize) -> Vec<String> {
    let timing = Timing::new(expression, zone, 0).unwrap();
    let from: DateTime = from.parse().unwrap();
    let from = timing.zone.to_timestamp(from).unwrap().as_millisecond() as u64;
    timing.after(from - 1).take(count).map(|ms| shown(&timing, ms)).collect()
}

#[test]
fn a_skipped_time_runs_right_after_the_gap() {
    // 02:00 to 03:00 is skipped.
    let berlin = |expression, count| times(expression, "Europe/Berlin", "2026-03-28T12:00", count);
    assert_eq!(berlin("30 2 * * *", 2), ["03-29T03:00:00+02:00", "03-30T02:30:00+02:00"]);
    assert_eq!(berlin("0 3 * * *", 2), ["03-29T03:00:00+02:00", "03-30T03:00:00+02:00"]);
    assert_eq!(berlin("59 1 * * *", 2), ["03-29T01:59:00+01:00", "03-30T01:59:00+02:00"]);
    // Several times in the gap are one run.
    assert_eq!(berlin("0,30 2,3 * * *", 3), ["03-29T03:00:00+02:00", "03-29T03:30:00+02:00", "03-30T02:00:00+02:00"]);
    let new_york = times("15 2 8 3 *", "America/New_York", "2026-03-01T00:00", 1);
    assert_eq!(new_york, ["03-08T03:00:00-04:00"]);
    // Half an hour: 02:00 to 02:30.
    let lord_howe = times("10,40 2 * * *", "Australia/Lord_Howe", "2026-10-04T00:00", 3);
    assert_eq!(lord_howe, ["10-04T02:30:00+11:00", "10-04T02:40:00+11:00", "10-05T02:10:00+11:00"]);
}

#[test]
fn there_is_no_run_after_the_year_9999() {
    let start = "9999-06-01T00:00:00Z".parse::<Timestamp>().unwrap().as_millisecond() as u64;
    for expression in ["@every 366d", "0 0 1 1 *"] {
        let timing = Timing::new(expression, "UTC", start).unwrap();
        assert_eq!(timing.next(start), None, "{expression}");
    }
}

#[test]
fn a_skipped_midnight_runs_right_after_the_gap() {
    // 00:00 to 01:00 is skipped.
    for (zone, eve) in [("Africa/Cairo", "2026-04-23T12:00"), ("Asia/Beirut", "2026-03-28T12:00")] {
        let days = times("@daily", zone, eve, 2);
        assert!(days[0].contains("T01:00:00") && days[1].contains("T00:00:00"), "{zone}: {days:?}");
    }
    // The gap ends on the next day: 23:00 to 00:00. A run of the 28th happens nevertheless.
    assert_eq!(times("30 23 28 3 *", "America/Nuuk", "2026-03-01T00:00", 1), ["03-29T00:00:00-01:00"]);
    // A whole day that an island has skipped.
    assert_eq!(times("0 12 30 12 *", "Pacific/Apia", "2011-12-01T00:00", 1), ["12-31T00:00:00+14:00"]);
}

#[test]
fn a_time_that_comes_twice_runs_once() {
    // 02:00 to 03:00 comes twice.
    let berlin = |expression, count| times(expression, "Europe/Berlin", "2026-10-24T12:00", count);
    assert_eq!(berlin("30 2 * * *", 2), ["10-25T02:30:00+02:00", "10-26T02:30:00+01:00"]);
    assert_eq!(
        berlin("0,30 2,3 * * *", 4)[1..],
        ["10-25T02:30:00+02:00", "10-25T03:00:00+01:00", "10-25T03:30:00+01:00"]
    );
    let new_york = times("*/30 1 1 11 *", "America/New_York", "2026-11-01T00:00", 2);
    assert_eq!(new_york, ["11-01T01:00:00-04:00", "11-01T01:30:00-04:00"]);
    let lord_howe = times("45 1 * * *", "Australia/Lord_Howe", "2026-04-05T00:00", 2);
    assert_eq!(lord_howe, ["04-05T01:45:00+11:00", "04-06T01:45:00+10:30"]);
    // Asked in the second hour, the run was in the first.
    let timing = Timing::new("59 2 * * *", "Europe/Berlin", 0).unwrap();
    let second = "2026-10-25T02:10+01:00".parse::<Timestamp>().unwrap().as_millisecond() as u64;
    assert_eq!(shown(&timing, timing.next(second).unwrap()), "10-26T02:59:00+01:00");
}

#[test]
fn with_any_hour_real_time_counts() {
    let spring = times("0 * * * *", "Europe/Berlin", "2026-03-29T01:00", 3);
    assert_eq!(spring, ["03-29T01:00:00+01:00", "03-29T03:00:00+02:00", "03-29T04:00:00+02:00"]);
    let autumn = times("@hourly", "Europe/Berlin", "2026-10-25T01:00", 4);
    assert_eq!(
        autumn,
        ["10-25T01:00:00+02:00", "10-25T02:00:00+02:00", "10-25T02:00:00+01:00", "10-25T03:00:00+01:00"]
    );
    let every_two = times("0 */2 * * *", "Europe/Berlin", "2026-10-25T00:00", 4);
    assert_eq!(
        every_two,
        ["10-25T00:00:00+02:00", "10-25T02:00:00+02:00", "10-25T02:00:00+01:00", "10-25T04:00:00+01:00"]
    );
    assert_eq!(times("0 0 0/2 * * ?", "Europe/Berlin", "2026-10-25T00:00", 4), every_two);
    let lord_howe = times("*/20 * * * *", "Australia/Lord_Howe", "2026-10-04T01:40", 3);
    assert_eq!(lord_howe, ["10-04T01:40:00+10:30", "10-04T02:40:00+11:00", "10-04T03:00:00+11:00"]);
}

#[test]
fn every_counts_real_time_from_the_start() {
    let start = "2026-03-28T12:00:07+01:00".parse::<Timestamp>().unwrap().as_millisecond() as u64;
    let timing = Timing::new("@every 12h", "Europe/Berlin", start).unwrap();
    assert_eq!(timing.next(0), Some(start));
    let times: Vec<_> = timing.after(start).take(3).map(|ms| shown(&timing, ms)).collect();
    assert_eq!(times, ["03-29T00:00:07+01:00", "03-29T13:00:07+02:00", "03-30T01:00:07+02:00"]);
    assert_eq!(timing.next(start + 1), timing.next(start));
}

#[test]
fn usual_expressions_mean_what_they_say() {
    let utc = |expression| times(expression, "UTC", "2026-01-01T00:00", 2);
    assert_eq!(utc("*/15 * * * * *"), ["01-01T00:00:00+00:00", "01-01T00:00:15+00:00"]);
    assert_eq!(utc("0 9 * * MON-FRI"), ["01-01T09:00:00+00:00", "01-02T09:00:00+00:00"]);
    assert_eq!(utc("0 9 * * sun"), ["01-04T09:00:00+00:00", "01-11T09:00:00+00:00"]);
    assert_eq!(utc("0 0 L * *"), ["01-31T00:00:00+00:00", "02-28T00:00:00+00:00"]);
    assert_eq!(utc("@weekly"), ["01-04T00:00:00+00:00", "01-11T00:00:00+00:00"]);
    assert_eq!(utc("@Monthly"), ["01-01T00:00:00+00:00", "02-01T00:00:00+00:00"]);
    assert_eq!(utc("@yearly"), ["01-01T00:00:00+00:00", "01-01T00:00:00+00:00"]);
    // Either of the two days, as cron has it.
    assert_eq!(utc("0 0 15 * FRI"), ["01-02T00:00:00+00:00", "01-09T00:00:00+00:00"]);
    assert_eq!(utc("0 0 29 2 1"), ["02-02T00:00:00+00:00", "02-09T00:00:00+00:00"]);
    let leap = Timing::new("0 0 29 2 *", "UTC", 1_767_225_600_000).unwrap();
    assert_eq!(shown(&leap, leap.next(0).unwrap()), "02-29T00:00:00+00:00");
}

#[test]
fn a_refusal_says_what_is_wrong() {
    for (expression, text) in [
        ("0 25 * * *", "expected 0 to 23, such as 2, 8-18 or */6 as the hour, but got \"25\""),
        ("61 * * * *", "expected 0 to 59, such as 0, 0,30 or */15 as the minute, but got \"61\""),
        // It would run each hour.
        ("*/100 * * * *", "expected 0 to 59, such as 0, 0,30 or */15 as the minute, but got \"*/100\""),
        ("* * * * FUN", "expected 0 to 7 with 0 and 7 for Sunday, or SUN to SAT as the day of week, but got \"FUN\""),
        ("@every 10ms", "expected 1 second to 366 days after @every, such as 90s or 1h 30m, but got \"10ms\""),
        (
            "0 0 31 4,6 *",
            "expected a day that one of its months has, but \"0 0 31 4,6 *\" never comes; L is the last day of any month",
        ),
        // There is no field for the year.
        (
            "0 0 1 1 * 2099",
            "expected 0 to 7 with 0 and 7 for Sunday, or SUN to SAT as the day of week, but got \"2099\"",
        ),
        ("@every", "expected 1 second to 366 days after @every, such as 90s or 1h 30m, but got \"\""),
    ] {
        assert_eq!(Timing::new(expression, "UTC", 0).unwrap_err().to_string(), text);
    }
    for expression in ["", "* * * *", "* * * * * * * *", "@reboot", "tomorrow"] {
        let error = Timing::new(expression, "UTC", 0).unwrap_err();
        assert_eq!(error, TimingError::Shape(expression.to_owned()), "{expression}");
    }
    let error = Timing::new("@daily", "berlin", 0).unwrap_err();
    assert_eq!(
        error.to_string(),
        "expected a time zone such as Europe/Berlin, but got \"berlin\"; did you mean Europe/Berlin?"
    );
    assert_eq!(error.field(), "time_zone");
    assert!(Timing::new("@daily", "", 0).is_err());
    assert!(Timing::new("@daily", "../../etc/passwd", 0).is_err());
}

#[test]
fn a_hint_names_no_zone_with_other_times() {
    for offset in ["GMT+2", "gmt-5", "UTC+2", "+02:00", "UTC-03:30", "Etc/UTC+1"] {
        assert_eq!(Timing::new("@daily", offset, 0).unwrap_err(), TimingError::Offset(offset.to_owned()));
    }
    for (zone, hint) in [("WEST", None), ("ACT", None), ("Central", Some("Canada/Central or US/Central"))] {
        let expected = TimingError::Zone { got: zone.to_owned(), hint: hint.map(str::to_owned) };
        assert_eq!(Timing::new("@daily", zone, 0).unwrap_err(), expected);
    }
    assert_eq!(times("@daily", "Etc/GMT-2", "2026-07-01T00:00", 1), ["07-01T00:00:00+02:00"]);
}

fn expression() -> impl Strategy<Value = String> {
    let minute = prop_oneof![Just("*/7".to_owned()), (0u8..60).prop_map(|minute| minute.to_string())];
    let hour = prop_oneof![Just("*"), Just("*/3"), Just("0"), Just("1,2"), Just("1-3"), Just("23"), Just("2")];
    let day = prop_oneof![4 => Just("* * *"), 1 => Just("* * SUN"), 1 => Just("25-31 3,10 *"), 1 => Just("29 2 *")];
    (minute, hour, day).prop_map(|(minute, hour, day)| format!("{minute} {hour} {day}"))
}

proptest! {
    /// Times only grow, whichever instant one asks from; and no time between two of them is left out.
    #[test]
    fn times_are_in_order(
        expression in expression(),
        zone in prop_oneof![
            Just("Europe/Berlin"), Just("America/New_York"), Just("Australia/Lord_Howe"), Just("Africa/Cairo"),
            Just("America/Nuuk"), Just("UTC"),
        ],
        from in 1_767_225_600_000u64..1_830_000_000_000,
        within in 0u64..100_000,
    ) {
        let timing = Timing::new(&expression, zone, 0).unwrap();
        let times: Vec<u64> = timing.after(from).take(20).collect();
        prop_assert_eq!(times.len(), 20);
        prop_assert!(times[0] > from);
        for pair in times.windows(2) {
            prop_assert!(pair[0] < pair[1], "{:?}", times);
            let between = pair[0] + (pair[1] - pair[0]) * within / 100_000;
            prop_assert_eq!(timing.next(between), Some(pair[1]));
        }
    }
}
