//! Times for `wait_until`, as databases and languages print them.

use ticketrail_core::condition::{Path, TimeSyntax, Undecided};

use crate::known::Known;

fn time(text: &str) -> Result<u64, Undecided> {
    Path::parse("input.at").unwrap().time_ms(TimeSyntax::AsPrinted, &mut Known(&format!(r#"{{"at": "{text}"}}"#)))
}

#[test]
fn every_printed_form_of_a_time_is_that_time() {
    let whole = [
        "2020-01-31T08:30:00Z",
        "2020-01-31t08:30:00z",
        "2020-01-31 08:30:00+00",
        "2020-01-31 14:00:00+05:30",
        "2020-01-31 08:39:21+00:09:21",
        "2020-01-30 23:30:00-09",
        "2020-01-31T09:30:00+0100",
        "2020-01-31T08:30Z",
        "2020-01-31T09:30+01:00[Europe/Paris]",
        "2020-01-31T08:30Z[UTC]",
        "2020-01-31T09:30:00+01:00[Europe/Paris][u-ca=iso8601]",
        "2020-01-31 09:30:00 +0100 CET",
        "2020-01-31 12:30:00 +0400 +04",
        "2020-01-31 08:30:00 +0000 UTC m=+0.000021543",
        "2020-01-31 08:30:00 UTC",
        "2020-01-31 09:30:00 +01:00",
        "2020-01-31 8:30:00.0 +00:00:00",
        "Fri Jan 31 2020 09:30:00 GMT+0100 (Central European Standard Time)",
        "Fri, 31 Jan 2020 08:30:00 GMT",
        "Fri, 31 Jan 2020 09:30:00 +0100",
        "Fri Jan 31 08:30:00 UTC 2020",
        "Fri Jan 31 09:30:00 GMT+01:00 2020",
        " 2020-01-31T08:30:00Z\\n",
    ];
    whole.iter().for_each(|text| assert_eq!(time(text), Ok(1_580_459_400_000), "{text}"));
    for text in ["2020-01-31 08:30:00.249001+00", "2020-01-31T08:30:00,25Z", "2020-01-31 09:30:00.25 +0100 CET m=-1.5"]
    {
        assert_eq!(time(text), Ok(1_580_459_400_250), "{text}");
    }
    assert_eq!(time("Wed, 31 Dec 1969 23:59:59 GMT"), Ok(0));
}

#[test]
fn each_mistake_in_a_time_has_its_own_words() {
    let mistakes: [(&[&str], &str); 13] = [
        (&["", "tomorrow", "31.01.2020 09:30Z", "2020-1-31T09:30Z"], "it does not begin with a date as year-month-day"),
        (&["2020-01-31", "2020-01-31T09Z"], "it has no time of day as hours:minutes after its date"),
        (&["2020-13-01T09:30Z", "2020-00-01T09:30Z"], "its month is not 1 to 12"),
        (&["2020-02-30T09:30Z", "2100-02-29T09:30Z", "2020-01-00T09:30Z"], "its month has no such day"),
        (&["2020-01-31T24:00Z", "2020-01-31T09:60Z", "2020-01-31T09:30:61Z"], "its time of day is past 23:59:60"),
        (&["2020-01-31T09:30:0Z"], "its seconds do not have two digits"),
        (&["2020-01-31T09:30:00.Z"], "it has no digits after the decimal point"),
        (
            &["2020-01-31 09:30:00", "2020-01-31T09:30"],
            "it has no offset, so its time zone is unknown; add Z for UTC, or one such as +01:00",
        ),
        (
            &[
                "2020-01-31 09:30:00 CET",
                "2020-01-31T09:30[Europe/Paris]",
                "2020-01-31 09:30 Zurich",
                "Fri Jan 31 09:30:00 CST 2020",
            ],
            "it has a name in place of an offset; print the offset, such as +01:00",
        ),
        (
            &["2020-01-31T09:30+24:00", "2020-01-31T09:30+01:60", "2020-01-31T09:30+1", "2020-01-31T09:30+010"],
            "its offset is not one such as +01:00, +0100 or +01",
        ),
        (
            &["2020-01-31T09:30+01:00Z", "2020-01-31 09:30:00+00 BC", "2020-01-31 09:30+01 PM"],
            "other text follows its offset",
        ),
        (&["Sat, 31 Jan 2020 08:30:00 GMT"], "its day of the week is not that of its date"),
        (&["Fri Jan 31 08:30:00 UTC"], "it has no year"),
    ];
    for (texts, cause) in mistakes {
        let expected = format!("expected a time such as \"2030-01-31T09:30:00Z\" at input.at, but {cause}");
        texts.iter().for_each(|text| assert_eq!(time(text), Err(Undecided::Error(expected.clone())), "{text}"));
    }
}
