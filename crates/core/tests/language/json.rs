//! Which texts are JSON, and what is found in them.

use std::cmp::Ordering;

use ticketrail_core::json::Content;
use ticketrail_core::limits;

use crate::known::parse;

pub(crate) fn compare(left: &str, right: &str) -> Ordering {
    let (left, right) = (parse(left).unwrap(), parse(right).unwrap());
    let (Content::Number(left), Content::Number(right)) = (left.root().content(), right.root().content()) else {
        panic!("expected numbers, but got {left:?} and {right:?}");
    };
    assert_eq!(left == right, left.cmp(&right).is_eq());
    left.cmp(&right)
}

#[test]
fn every_kind_of_value_may_stand_alone() {
    let texts = [
        "null",
        "true",
        " false\r\n\t",
        "0",
        "-0",
        "-0.0e-0",
        "1E+999",
        "\"\"",
        "[ ]",
        "{ }",
        "\"\u{7f}\u{ffff}\u{feff}\"",
    ];
    for text in texts {
        let document = parse(text).expect(text);
        assert_eq!(&text[document.root().range()], text.trim_ascii());
    }
}

#[test]
fn each_refusal_has_its_text() {
    let refusals: &[(&[u8], &str)] = &[
        (b"", "a value at line 1, column 1, but the text ends"),
        (b" \n", "a value at line 2, column 1, but the text ends"),
        (b"\xef\xbb\xbf{}", "a value at line 1, column 1, but found a byte order mark"),
        (b"\"\xc3\xa9\xff\"", "UTF-8 at line 1, column 3, but found other bytes"),
        (b"\"\xed\xa0\x80\"", "UTF-8 at line 1, column 2, but found other bytes"),
        (b"\"\xc0\xaf\"", "UTF-8 at line 1, column 2, but found other bytes"),
        (b"\x0c1", "a value at line 1, column 1, but found another character"),
        (b"{} {}", "the end of the text at line 1, column 4, but found another character"),
        (b"1\0", "the end of the text at line 1, column 2, but found another character"),
        (b"True", "a value at line 1, column 1, but found another character"),
        (b"NaN", "a value at line 1, column 1, but found another character"),
        (b"[1,]", "a value at line 1, column 4, but found another character"),
        (b"[1 2]", "`,` or `]` at line 1, column 4, but found another character"),
        (b"{\"a\":1", "`,` or `}` at line 1, column 7, but the text ends"),
        (b"{\"a\":1,}", "a key in double quotes at line 1, column 8, but found another character"),
        (b"{\"a\" 1}", "`:` at line 1, column 6, but found another character"),
        (b"{\"a\":1,\n\"\\u0061\":1}", "each key once at line 2, column 10, but found a second value for a key"),
        (
            b"[{\"b\":1,\"a\":1,\"b\":1,\"a\":1}]",
            "each key once at line 1, column 19, but found a second value for a key",
        ),
        (b"\"a", "a closing quote at line 1, column 3, but the text ends"),
        (b"\"a\tb\"", "an escape at line 1, column 3, but found a control character"),
        (b"\"\\x\"", "one of `\"\\/bfnrtu` at line 1, column 3, but found another character"),
        (b"\"\\u+123\"", "a hexadecimal digit at line 1, column 4, but found another character"),
        (b"\"\\ud83d\"", "a character at line 1, column 2, but found a lone surrogate"),
        (b"\"\\ude00\\ud83d\"", "a character at line 1, column 2, but found a lone surrogate"),
        (b"\"\\ud83d\\u0041\"", "a character at line 1, column 2, but found a lone surrogate"),
        (b"-01", "a number at line 1, column 2, but found a leading zero"),
        (b"+1", "a value at line 1, column 1, but found another character"),
        (b".5", "a value at line 1, column 1, but found another character"),
        (b"1.", "a digit at line 1, column 3, but the text ends"),
        (b"-", "a digit at line 1, column 2, but the text ends"),
        (b"1e+-1", "a digit at line 1, column 4, but found another character"),
        (b"1e0001", "an exponent of at most 3 digits at line 1, column 3, but found more"),
    ];
    for (text, why) in refusals {
        assert_eq!(parse(text).unwrap_err().to_string(), format!("expected {why}"), "{}", text.escape_ascii());
    }
}

#[test]
fn values_nest_64_deep_and_no_deeper() {
    let nested = |pairs: usize, inner: &str| format!("{}{inner}{}", "[{\"a\":".repeat(pairs), "}]".repeat(pairs));
    assert!(parse(nested(limits::JSON_DEPTH / 2, "1")).is_ok());
    let error = parse(nested(limits::JSON_DEPTH / 2, "[]")).unwrap_err();
    assert_eq!(error.to_string(), "expected at most 64 levels at line 1, column 193, but found one more");
    assert_eq!(parse("[".repeat(1 << 20)).unwrap_err().column, 65);
}

#[test]
fn keys_and_strings_are_decoded_and_not_normalized() {
    let document = parse(r#"{"\u00e9": "\"\\\/\b\f\n\r\t\u0000\uD83D\ude00", "e\u0301": 1, "": {"": 2}}"#).unwrap();
    let found = |key: &str| document.root().member(key.as_bytes());
    assert_eq!(found("é").unwrap().content(), Content::String("\"\\/\u{8}\u{c}\n\r\t\0😀".as_bytes()));
    assert_eq!(found("e\u{301}").unwrap().content().type_name(), "a number");
    assert_eq!(found("").unwrap().content(), Content::Object(1));
    assert!(found("É").is_none() && document.root().item(0).is_none());
}

#[test]
fn numbers_compare_exactly() {
    let rising: &[&[&str]] = &[
        &["-1e999"],
        &["-10", "-1e1"],
        &["-9.99"],
        &["-1e-999"],
        &["0", "-0", "0.000", "0e999", "-0.0E-5"],
        &["0.01e-999"],
        &["0.3", "3e-1"],
        &["0.30000000000000000000000000000000000000001"],
        &["1", "1.0", "10e-1", "0.001E+003"],
        &["100", "1e2"],
        &["101"],
        &["9007199254740992"],
        &["9007199254740993"],
        &["1e999"],
        &["10e999"],
    ];
    let ranked = || rising.iter().enumerate().flat_map(|(rank, same)| same.iter().map(move |text| (rank, text)));
    for (rank, text) in ranked() {
        ranked().for_each(|(other, than)| assert_eq!(compare(text, than), rank.cmp(&other), "{text} and {than}"));
    }
    assert!(compare(&format!("1{}", "0".repeat(999)), "1e999").is_eq());
}

#[test]
fn each_value_of_a_wide_object_and_a_long_list_is_found() {
    let members: Vec<_> = (0..10_000).map(|number| format!("\"k{number}\": [0, {number}]")).collect();
    let text = format!("{{{}}}", members.join(","));
    let object = parse(&text).unwrap();
    let list = parse(format!("[{}1]", "0,".repeat(10_000))).unwrap();
    for number in 0..10_000 {
        let value = object.root().member(format!("k{number}").as_bytes()).and_then(|pair| pair.item(1));
        assert_eq!(text[value.unwrap().range()], number.to_string());
        assert_eq!(list.root().item(number).unwrap().range().start, 1 + 2 * number);
    }
}
