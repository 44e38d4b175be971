//! What conditions decide, and the texts of their errors.

use ticketrail_core::condition::{Condition, Flag, Read, Root, Undecided};
use ticketrail_core::limits;

use crate::known::Known;

const INPUT: &str = r#"{"total": 12.50, "name": "Zoë", "yes": true, "no": false, "none": null, "odd.name": 1, "not": true,
    "lines": [{"sku": "tea"}, {"sku": "jam"}], "one": [0], "to": {"zip-code": "0150"}}"#;

fn decide(text: &str) -> Result<bool, Undecided> {
    Condition::parse(text).unwrap_or_else(|error| panic!("{text}: {error}")).decide(&mut Known(INPUT))
}

#[test]
fn conditions_hold_or_do_not() {
    let truths = [
        "true",
        "input.yes",
        "input.not",
        "input.total > 0 and input.total <= 12.5 and input.total >= 125e-1 and input.total < 13 and input.total != -1",
        "0<input.total\n",
        r#"input.name == "Zo\u00eb" and input.name != "zoë""#,
        r#"input["odd.name"] == 1 and input.to.zip-code == "0150" and input["\u0079es"]"#,
        "input.lines[0].sku == item.sku and input.lines[1].sku != item.sku",
        r#"steps.fraud.output.risk == "high""#,
        r#"steps.reserve-stock.done and steps["a.b"].done and steps.skipped.skipped and steps.failed.failed"#,
        "not steps.failed.done",
        "has(item.gift) and item.gift",
        "has( input.no ) and has(input) and has(input.lines) and has(input.one[0])",
        "not (has(input.none) or has(input.typo) or has(input.none.a) or has(input.total.a) or has(input.one[1]))",
        "not (has(input.lines.0) or has(input.to[0]) or has(steps.silent.output) or has(steps.silent.output.a))",
        "input.no == false and (input.total > 0) == input.yes and (input.total) == 12.5",
        // From the tightest: comparisons, `not`, `and`, `or`.
        "not input.total == 1",
        "not true or true",
        "true or true and false",
        "not (not false and false)",
    ];
    for text in truths {
        assert_eq!(decide(text), Ok(true), "{text}");
        assert_eq!(decide(&format!("not ({text})")), Ok(false), "{text}");
    }
}

#[test]
fn the_first_operand_that_decides_ends_it() {
    assert_eq!(decide("input.no and input.typo"), Ok(false));
    assert_eq!(decide("input.yes or steps.open.failed"), Ok(true));
    assert!(matches!(decide("input.typo or true"), Err(Undecided::Error(_))));
    assert!(matches!(decide("input.typo == steps.open.failed"), Err(Undecided::Error(_))));
    for text in [
        "steps.open.failed or true",
        "not steps.open.done",
        "has(steps.open.output)",
        "steps.open.output == input.typo",
    ] {
        assert_eq!(decide(text), Err(Undecided::NotKnown), "{text}");
    }
}

#[test]
fn a_typo_is_an_error_that_names_the_path() {
    let errors = [
        ("input.totl > 0", "expected a number at input.totl, but it is missing"),
        ("not input.totl", "expected a boolean at input.totl, but it is missing"),
        ("input.none != 1", "expected a number at input.none, but it is null"),
        ("input.total", "expected a boolean at input.total, but it is a number"),
        ("input.name != 1", "expected a number at input.name, but it is a string"),
        ("\"1\" == input.total", "expected a string at input.total, but it is a number"),
        ("input.name < input.name", "expected a number at input.name, but it is a string"),
        ("input.name == input.yes", "expected a string at input.yes, but it is a boolean"),
        ("input.to == input.to", "expected a boolean, a number or a string at input.to, but it is an object"),
        ("input.none == input.none", "expected a boolean, a number or a string at input.none, but it is null"),
        ("input.from.zip", "expected a boolean at input.from.zip, but input.from is missing"),
        ("input.none.a", "expected a boolean at input.none.a, but input.none is null"),
        ("input.lines.sku", "expected a boolean at input.lines.sku, but input.lines is a list"),
        ("input.to[0]", "expected a boolean at input.to[0], but input.to is an object"),
        ("input.lines[2].a", "expected a boolean at input.lines[2].a, but input.lines has 2 items"),
        ("input.one[1]", "expected a boolean at input.one[1], but input.one has 1 item"),
        ("steps.silent.output", "expected a boolean at steps.silent.output, but it is empty"),
        ("steps.silent.output.a", "expected a boolean at steps.silent.output.a, but steps.silent.output is empty"),
        ("steps.lost.failed", "cannot read steps.lost.failed: it is in doubt"),
        (
            "has(steps.binary.output.a)",
            "cannot read steps.binary.output.a: expected a value at line 1, column 1, but found another character",
        ),
    ];
    for (text, why) in errors {
        assert_eq!(decide(text), Err(Undecided::Error(why.to_owned())), "{text}");
    }
}

#[test]
fn a_long_error_is_cut_after_its_path() {
    for path in [format!("input.{}.a", "x".repeat(248)), format!("steps.wordy.output.{}", "x".repeat(236))] {
        let Err(Undecided::Error(why)) = decide(&path) else { panic!("expected an error for {path}") };
        assert!(why.contains(&path) && (399..=limits::SAGA_CONDITION_ERROR_BYTES).contains(&why.len()), "{why}");
    }
}

#[test]
fn each_syntax_error_has_its_column() {
    const VALUE: &str = "`input`, `item`, `steps`, `has`, a number, a boolean or a string in double quotes";
    const MORE: &str = "a comparison, `and`, `or` or the end";
    const INDEX: &str = "an index from 0, or a key in double quotes";
    const PART: &str = "`.output`, `.done`, `.skipped` or `.failed`";
    let errors = [
        ("", VALUE, 1, "the text ends"),
        ("total > 0", VALUE, 1, "found `total`"),
        ("inputs.a", VALUE, 1, "found `inputs`"),
        ("input.a == 'x'", VALUE, 12, "found `'`"),
        ("input.a == “x”", VALUE, 12, "found U+201C"),
        ("input.a and", VALUE, 12, "the text ends"),
        ("input.a == not true", VALUE, 12, "found `not`"),
        ("input.a = 1", MORE, 9, "found `=`"),
        ("input.a && true", MORE, 9, "found `&`"),
        ("\"é\" == input.a AND true", MORE, 16, "found `AND`"),
        ("input .a", MORE, 7, "found `.`"),
        ("steps.a.done.b", MORE, 13, "found `.`"),
        ("(true", "a comparison, `and`, `or` or `)`", 6, "the text ends"),
        ("input. a", "a name of letters, digits, `_` and `-`", 7, "found a space"),
        ("input[-1]", INDEX, 7, "found `-1`"),
        ("input[01]", INDEX, 7, "found `01`"),
        ("input[1000000000]", INDEX, 7, "found `1000000000`"),
        ("input[0", "`]`", 8, "the text ends"),
        ("steps[0].done", "`.` and the name of a step", 6, "found `[`"),
        ("steps.a", PART, 8, "the text ends"),
        ("steps.a.b.done", PART, 9, "found `b`"),
        ("has input.a", "`(`", 5, "found `input`"),
        ("has(1)", "`input`, `item` or `steps`", 5, "found `1`"),
        ("has(input.a > 1)", "`)`", 13, "found `>`"),
        ("has(steps.a.done)", "a path into the input, the item or an output", 5, "found a flag of a step"),
        ("input.a == \"x\\\"", "a closing quote", 16, "the text ends"),
        ("input[\"\\ud800\"]", "a character", 8, "found a lone surrogate"),
        ("input.a > 007", "a number", 11, "found a leading zero"),
        ("input.a > 1e1000", "an exponent of at most 3 digits", 13, "found more"),
        ("input.a > 1and true", "the end of the text", 12, "found another character"),
        ("input.a != null", "a value", 12, "found `null`; write `not has(PATH)` to test for it"),
        ("0 < input.a < 9", "`and` or `or`", 13, "found a second comparison"),
        ("input.a < \"m\"", "a number", 11, "found a string; only numbers have an order"),
        ("steps.a.done == 1", "a boolean", 17, "found a number"),
        (" 1", "a boolean", 2, "found a number"),
        ("not \"a\"", "a boolean", 5, "found a string"),
        ("true or (1) and true", "a boolean", 9, "found a number"),
        ("true or 1", "a boolean", 9, "found a number"),
    ];
    for (text, expected, column, found) in errors {
        let error = Condition::parse(text).expect_err(text);
        assert_eq!(error.to_string(), format!("expected {expected} at column {column}, but {found}"), "{text}");
    }
}

#[test]
fn a_condition_has_at_most_256_bytes() {
    assert_eq!(decide(&format!("{:256}", "true")), Ok(true));
    let error = Condition::parse(&format!("{:255}é", "true")).unwrap_err();
    assert_eq!(
        error.to_string(),
        "expected the end at column 256, but the text has 257 bytes, and at most 256 are allowed"
    );
}

/// A thread has 2 MiB, and `apply` needs some of that.
#[test]
fn the_deepest_conditions_fit_into_a_quarter_of_a_stack() {
    let deepest = || {
        let error = Condition::parse(&"(".repeat(limits::SAGA_CONDITION_BYTES)).unwrap_err();
        assert_eq!(error.to_string(), "expected at most 32 levels of brackets at column 33, but found one more");
        let (open, close) = ("(".repeat(limits::SAGA_CONDITION_DEPTH), ")".repeat(limits::SAGA_CONDITION_DEPTH));
        assert_eq!(decide(&format!("{open}{}true{close}", "not ".repeat(47))), Ok(false));
        assert_eq!(decide(&format!("{open}true{close} and {open}true{close}")), Ok(true));
        assert_eq!(decide(&format!("{}true", "not ".repeat(63))), Ok(false));
    };
    std::thread::Builder::new().stack_size(512 << 10).spawn(deepest).unwrap().join().unwrap();
}

#[test]
fn all_that_may_be_read_is_listed_once() {
    let text = r#"false and (item.a or input.a == input.b) and not has(steps["a.b"].output) or steps.c.failed"#;
    let output = Root::Output("a.b".to_owned());
    let expected =
        [Read::Text(Root::Item), Read::Text(Root::Input), Read::Text(output), Read::Flag("c".to_owned(), Flag::Failed)];
    assert_eq!(Condition::parse(text).unwrap().reads(), expected);
}
