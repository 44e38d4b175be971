//! The paths of `each` and `wait_until`.

use ticketrail_core::Timestamp;
use ticketrail_core::condition::{Path, Root, TimeSyntax, Undecided};

use crate::dice::Dice;
use crate::known::Known;

fn time(text: &str) -> Result<u64, Undecided> {
    Path::parse("input.at").unwrap().time_ms(TimeSyntax::Rfc3339, &mut Known(&format!(r#"{{"at": "{text}"}}"#)))
}

fn error<T>(text: &str) -> Result<T, Undecided> {
    Err(Undecided::Error(text.to_owned()))
}

#[test]
fn a_path_stands_alone() {
    let path = Path::parse(" steps[\"a.b\"].output.lines[0]\n").unwrap();
    assert_eq!((path.root(), &*path.to_string()), (&Root::Output("a.b".to_owned()), "steps[\"a.b\"].output.lines[0]"));
    let errors = [
        ("lines", "expected `input`, `item` or `steps` at column 1, but found `lines`"),
        ("input.a > 1", "expected the end of the path at column 9, but found `>`"),
        (
            "steps.a.done",
            "expected a path into the input, the item or an output at column 1, but found a flag of a step",
        ),
    ];
    errors.iter().for_each(|(text, why)| assert_eq!(Path::parse(text).unwrap_err().to_string(), *why));
    assert!(Path::parse(&format!("input.{}", "a".repeat(251))).is_err());
}

#[test]
fn items_are_the_bytes_that_were_written() {
    let input = "{\"lines\": [ {\"a\" : 1.0} ,\n\"\\u00e9\", null,[ ] ], \"empty\": [], \"none\": null, \"map\": {}}";
    let items = |path: &str, most| {
        let ranges = Path::parse(path).unwrap().items(&mut Known(input), most)?;
        Ok(ranges.into_iter().map(|range| &input[range]).collect::<Vec<_>>())
    };
    assert_eq!(items("input.lines", 4), Ok(vec!["{\"a\" : 1.0}", "\"\\u00e9\"", "null", "[ ]"]));
    assert_eq!(items("input.empty", 4), Ok(vec![]));
    assert_eq!(items("input.lines", 3), error("expected at most 3 items at input.lines, but it has 4"));
    assert_eq!(items("input.line", 4), error("expected a list at input.line, but it is missing"));
    assert_eq!(items("input.none", 4), error("expected a list at input.none, but it is null"));
    assert_eq!(items("input.map", 4), error("expected a list at input.map, but it is an object"));
    assert_eq!(items("steps.silent.output", 4), error("expected a list at steps.silent.output, but it is empty"));
    assert_eq!(items("steps.open.output", 4), Err(Undecided::NotKnown));
}

#[test]
fn a_time_is_never_read_as_earlier_than_it_is() {
    let times = [
        ("1970-01-01T00:00:00Z", 0),
        ("1970-01-01t00:00:00.5z", 500),
        ("1970-01-01T00:00:00.001000Z", 1),
        ("1970-01-01T00:00:00.0010000000000000000000001Z", 2),
        ("1970-01-01T00:00:00.9999Z", 1_000),
        ("1970-01-01T00:00:01\\u005a", 1_000),
        ("1969-12-31T23:59:59Z", 0),
        ("0000-02-29T00:00:00+23:59", 0),
        ("1969-12-31T23:30:00-01:00", 1_800_000),
        ("2000-02-29T12:00:00-00:00", 951_825_600_000),
        ("2001-09-09T07:16:40+05:30", 1_000_000_000_000),
        ("2016-12-31T23:59:60Z", 1_483_228_800_000),
        ("9999-12-31T23:59:59.999Z", 253_402_300_799_999),
    ];
    times.iter().for_each(|(text, ms)| assert_eq!(time(text), Ok(*ms), "{text}"));
}

#[test]
fn anything_but_an_rfc_3339_time_is_an_error() {
    const EXPECTED: &str = "expected an RFC 3339 time such as \"2030-01-31T09:30:00Z\" at input.at, but";
    let dates =
        ["2030-1-31", "2030-00-01", "2030-13-01", "2030-01-00", "2030-04-31", "2030-02-29", "2100-02-29", "+030-01-01"];
    let times = ["", "T09:30Z", " 09:30:00Z", "T24:00:00Z", "T09:60:00Z", "T09:30:61Z"];
    let ends = ["", ".Z", ",5Z", "+0100", "+01", "+24:00", "-01:60", "Z ", "+01:00Z", "Z[UTC]"];
    let dates = dates.iter().map(|date| format!("{date}T09:30:00Z"));
    let times = times.iter().map(|time| format!("2030-01-31{time}"));
    for text in dates.chain(times).chain(ends.iter().map(|end| format!("2030-01-31T09:30:00{end}"))) {
        assert_eq!(time(&text), error(&format!("{EXPECTED} it is another string")), "{text}");
    }
    let number = Path::parse("input.at").unwrap().time_ms(TimeSyntax::Rfc3339, &mut Known(r#"{"at": 1900000000}"#));
    assert_eq!(number, error(&format!("{EXPECTED} it is a number")));
}

#[test]
fn a_time_is_read_as_the_cluster_writes_it() {
    let mut dice = Dice::new(1);
    for _ in 0..2_000 {
        let ms = dice.below(253_402_300_800_000) as u64;
        assert_eq!(time(&Timestamp(ms).to_rfc3339()), Ok(ms));
    }
}
