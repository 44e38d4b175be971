//! Expressions as they are written for other schedulers.

use jiff::Timestamp;
use proptest::prelude::*;

use super::*;
use crate::Timing;

/// 2026-01-01T00:00:00Z, a Thursday.
const NEW_YEAR: u64 = 1_767_225_600_000;

fn times(expression: &str, count: usize) -> Vec<u64> {
    Timing::new(expression, "UTC", NEW_YEAR).unwrap().after(NEW_YEAR).take(count).collect()
}

/// The first three runs of a stored schedule.
fn runs(expression: &str, format: &str) -> String {
    let time = |ms: u64| Timestamp::from_millisecond(ms as i64).unwrap().in_tz("UTC").unwrap();
    times(expression, 3).into_iter().map(|ms| time(ms).strftime(format).to_string()).collect::<Vec<_>>().join(" ")
}

fn spellings(expression: &str) -> Vec<String> {
    match admit(expression) {
        Err(TimingError::Ambiguous { readings, .. }) => readings.into_iter().map(|reading| reading.spelling).collect(),
        other => panic!("expected {expression} to be ambiguous, but got {other:?}"),
    }
}

#[test]
fn what_has_one_meaning_is_taken_as_it_is() {
    let (clock, day) = ("%H:%M", "%a%d");
    for (expression, format, expected) in [
        ("0/15 * * * *", clock, "00:15 00:30 00:45"),
        ("50/5,7 * * * *", clock, "00:07 00:50 00:55"),
        ("0 0/5 * * * ?", clock, "00:05 00:10 00:15"),
        ("0 /20 * * * ?", clock, "00:20 00:40 01:00"),
        ("*/60 */24 * * *", day, "Fri02 Sat03 Sun04"),
        ("30 ? ? ? ?", clock, "00:30 01:30 02:30"),
        ("0 0 12 1/10 * ? *", day, "Thu01 Sun11 Wed21"),
        ("0 0 1 feb/5 *", "%b", "Feb Jul Dec"),
        // The week ends with Saturday, not with 7.
        ("0 9 * * 1/2", day, "Fri02 Mon05 Wed07"),
        ("0 9 * * 6-7", day, "Sat03 Sun04 Sat10"),
        ("0 9 * * SAT-SUN", day, "Sat03 Sun04 Sat10"),
        // Quartz takes none of these four.
        ("0 9 ? * 1", day, "Mon05 Mon12 Mon19"),
        ("0 0 9 * * 1", day, "Mon05 Mon12 Mon19"),
        ("0 0 9 ? * 0,1", day, "Sun04 Mon05 Sun11"),
        ("0 9 * * 5#3", day, "Fri16 Fri20 Fri20"),
        ("0 0 9 ? * 1-7", day, "Thu01 Fri02 Sat03"),
        ("0 0 9 ? * */3", day, "Sat03 Sun04 Wed07"),
        ("0 0 9 ? * MON-FRI *", day, "Thu01 Fri02 Mon05"),
        ("0 0 9 ? * FRI-SUN", day, "Fri02 Sat03 Sun04"),
        ("0 0 9 ? * friL", day, "Fri30 Fri27 Fri27"),
        ("0 0 9 LW * ?", day, "Fri30 Fri27 Tue31"),
        ("0 9 */2 * *", day, "Thu01 Sat03 Mon05"),
        ("0 9 */1 * */1", day, "Thu01 Fri02 Sat03"),
        ("0 9 3 * MON", day, "Sat03 Mon05 Mon12"),
        ("0 9 */2 * +MON", day, "Mon05 Mon19 Mon09"),
        ("@every 1H30MIN", clock, "01:30 03:00 04:30"),
    ] {
        assert_eq!(admit(expression).as_deref(), Ok(expression));
        assert_eq!(Ambiguity::of(expression), None, "{expression}");
        assert_eq!(runs(expression, format), expected, "{expression}");
    }
}

#[test]
fn what_schedulers_differ_on_is_refused_with_each_spelling() {
    for (expression, expected) in [
        ("0 0 9 ? * 2-6", &["0 0 9 ? * MON-FRI", "0 0 9 ? * TUE-SAT"][..]),
        ("0 0 9 ? * 7 *", &["0 0 9 ? * SAT *", "0 0 9 ? * SUN *"]),
        ("0 15 10 ? * 6#3", &["0 15 10 ? * FRI#3", "0 15 10 ? * SAT#3"]),
        ("0 15 10 ? * 6L", &["0 15 10 ? * FRIL", "0 15 10 ? * SATL"]),
        ("0 0 9 ? * 2/2", &["0 0 9 ? * MON,WED,FRI", "0 0 9 ? * TUE,THU,SAT"]),
        ("0 0 9 ? * L", &["0 0 9 ? * SAT"]),
        ("0 0 9 ? * MON-FRI/2", &["0 0 9 ? * MON-FRI", "0 0 9 ? * MON,WED,FRI"]),
        ("0 0 9 1 JAN/6 ?", &["0 0 9 1 JAN ?", "0 0 9 1 JAN,JUL ?"]),
        ("0 22-2 * * *", &["0 0-2,22-23 * * *"]),
        ("0 0 9 ? NOV-FEB FRI-MON", &["0 0 9 ? JAN-FEB,NOV-DEC SUN-MON,FRI-SAT"]),
        ("0 0 1-7 * */7", &["0 0 1-7 * +SUN", "0 0 1-7 * SUN"]),
        ("0 0 */2 * 1", &["0 0 1-31/2 * +1", "0 0 1-31/2 * 1"]),
        ("0 0 1,* * MON", &["0 0 * * *", "0 0 * * MON"]),
        ("0 23-0 */2 * MON", &["0 0,23 1-31/2 * +MON", "0 0,23 1-31/2 * MON"]),
        ("@every 5M", &["@every 5m"]),
        ("@EVERY 1H30M", &["@every 1h30m"]),
    ] {
        assert_eq!(spellings(expression), expected);
    }
    assert_eq!(
        admit("0 0 1-7 * */7").unwrap_err().to_string(),
        "expected an expression that all schedulers read alike, but \"0 0 1-7 * */7\" is ambiguous; write \
         \"0 0 1-7 * +SUN\" (as in Vixie cron) or \"0 0 1-7 * SUN\" (as in Kubernetes)"
    );
    assert_eq!(runs("0 0 1-7 * +SUN", "%a%d%b"), "Sun04Jan Sun01Feb Sun01Mar");
}

#[test]
fn a_stored_expression_keeps_its_times() {
    for (expression, expected, runs_as) in [
        ("0 0 9 ? * 2,7", "Sun04 09:00 Tue06 09:00 Sun11 09:00", "0 0 9 ? * SUN,TUE"),
        ("0 9 2 * */7", "Fri02 09:00 Sun04 09:00 Sun11 09:00", "0 9 2 * SUN"),
        ("0 9 */1 * 1", "Thu01 09:00 Fri02 09:00 Sat03 09:00", "0 9 * * *"),
        ("@every 5M", "Thu01 00:05 Thu01 00:10 Thu01 00:15", "@every 5m"),
        ("@every 1 30m", "Thu01 02:10 Thu01 04:20 Thu01 06:30", "@every 130m"),
        ("@every 1month", "Sat31 10:33 Mon02 21:07 Thu02 07:40", "@every 30days 10h 33m 36s"),
    ] {
        assert_eq!(runs(expression, "%a%d %H:%M"), expected);
        assert_eq!(Ambiguity::of(expression).unwrap().runs_as, runs_as);
    }
    // All agree on this one, so a new schedule gets what they mean.
    assert_eq!(admit("0 9 */1 * 1").as_deref(), Ok("0 9 * * 1"));
}

#[test]
fn a_new_interval_has_no_months_or_years() {
    for duration in ["1month", "3 Months", "1y", "2years", "1d 1month"] {
        let error = admit(&format!("@every {duration}")).expect_err(duration);
        assert_eq!(error, TimingError::MonthsOrYears(duration.to_owned()));
        assert!(error.to_string().contains("use a cron expression"), "{error}");
    }
    for expression in ["@every 4w", "@every 366d", "@every 30days 10h 33m 36s", "0 0 1 */3 *"] {
        assert_eq!(admit(expression).as_deref(), Ok(expression));
    }
}

#[test]
fn what_belongs_elsewhere_is_refused_by_name() {
    let text = str::to_owned;
    for (expression, expected) in [
        ("CRON_TZ=Europe/Berlin 30 2 * * *", TimingError::ZoneInside(text("Europe/Berlin"))),
        ("TZ=UTC @daily", TimingError::ZoneInside(text("UTC"))),
        ("@reboot", TimingError::Reboot),
        ("30 2 * * * /usr/bin/backup", TimingError::Command(text("30 2 * * *"))),
        ("30 2 * * 1 backup", TimingError::Command(text("30 2 * * 1"))),
        ("30 2 * * * monitor.sh", TimingError::Command(text("30 2 * * *"))),
        ("30\t2 * * *\troot PASSWORD=secret dump > /tmp/x", TimingError::Command(text("30 2 * * *"))),
        ("@daily backup --all", TimingError::Command(text("@daily"))),
        ("0 15 10 * * ? 2099", TimingError::Year(text("2099"))),
        ("0 0 1 1 * 2099", TimingError::Year(text("2099"))),
        ("0 18 ? * 2-6 *", TimingError::YearLast(text("0 0 18 ? * MON-FRI"))),
        ("0/5 8 * * ? *", TimingError::YearLast(text("0 0/5 8 * * ?"))),
        ("0 0 9 L-3 * ?", TimingError::BeforeLast(text("L-3"))),
    ] {
        assert_eq!(admit(expression), Err(expected), "{expression}");
    }
    assert!(matches!(admit("@every 18446744073709551615s 1000000000ns"), Err(TimingError::Every(_))));
    for slip in ["0 0 9 * * FUN", "0 0 9 * * monday", "0 0 9 ? * 8", "0 25 * * *", "0/0 * * * *", "5/90 * * * *"] {
        assert!(matches!(admit(slip), Err(TimingError::Field { .. })), "{slip}: {:?}", admit(slip));
    }
}

fn expression() -> impl Strategy<Value = String> {
    let list = |item: &str| format!("({item})(,({item}))?");
    let day = list(r"\*|\?|\*/[1-3]|[1-9]|2[5-9]-[1-9]|[1-3]-[4-9](/2)?|[1-9]/9|L|15W");
    let weekday = list(r"\*|\?|\*/[1237]|[0-7]([-/][1-7]|#[1-4]|L)?|(SUN|MON|FRI)(-(SUN|TUE|SAT))?(/2)?|L");
    let fields = format!(r"(0 )?0 (9|23-1) {day} (\*|NOV-FEB|JAN/2) \+?{weekday}");
    proptest::string::string_regex(&fields).unwrap()
}

proptest! {
    #[test]
    fn every_spelling_is_taken_and_a_stored_schedule_runs_as_it_is_said_to(expression in expression()) {
        let ambiguity = Ambiguity::of(&expression);
        let mut spellings = match admit(&expression) {
            Ok(stored) => {
                prop_assert_eq!(stored != expression, ambiguity.is_some());
                vec![stored]
            }
            Err(TimingError::Ambiguous { readings, .. }) => {
                prop_assert_eq!(rule(&expression).is_ok(), ambiguity.is_some());
                readings.into_iter().map(|reading| reading.spelling).collect()
            }
            Err(_) => Vec::new(),
        };
        if let Some(Ambiguity { runs_as, .. }) = ambiguity {
            prop_assert_eq!(times(&runs_as, 20), times(&expression, 20), "{}", runs_as);
            spellings.push(runs_as);
        }
        for spelling in spellings {
            prop_assert_eq!(admit(&spelling), Ok(spelling));
        }
    }

    #[test]
    fn no_text_makes_it_panic(words in proptest::collection::vec("[-*?/,#+@=LWMé0-9]{1,4}|@every|MON", 0..9)) {
        let expression = words.join(" ");
        prop_assert!(admit(&expression).is_err() || rule(&expression).is_ok());
    }
}
