//! Fuzz targets: valid texts with a few random changes, for the JSON scanner and for the parser of conditions.
//!
//! `TICKETRAIL_TEST_FUZZ_SECONDS` says for how long each runs. Without it, each tries a fixed number of seeds.
//! `TICKETRAIL_TEST_SEED` is the first seed; a failure prints its own.

use std::panic::catch_unwind;
use std::time::{Duration, Instant};

use ticketrail_core::condition::{Condition, Path, SyntaxError, TimeSyntax, Undecided};
use ticketrail_core::json::{Content, Value};
use ticketrail_core::limits;

use crate::data::Data;
use crate::dice::Dice;
use crate::known::{Known, parse};
use crate::laws::Term;

/// The seeds of a run that has no time set.
const SEEDS: u64 = 10_000;
const JSON_PIECES: &str = r#"{ } [ ] , : " \ \u \ud83d \ude00 \u0000 "a":0, 0 9 - + . e e999 E-1000 null true é /"#;
const CONDITION_PIECES: &str =
    r#"( ) [ ] . " \ == != < >= not and or has( input item steps. .output .done null 0 -1e9 é"#;

/// Runs `target` for one seed after the other. It returns whether its text was accepted.
fn fuzz(target: fn(&mut Dice) -> bool) {
    let setting = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect(name));
    let first = setting("TICKETRAIL_TEST_SEED").unwrap_or(0);
    let end = setting("TICKETRAIL_TEST_FUZZ_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let (mut tried, mut accepted) = (0, 0);
    while tried < SEEDS || end.is_some_and(|end| Instant::now() < end) {
        let seed = first.wrapping_add(tried);
        let outcome = catch_unwind(|| target(&mut Dice::new(seed)));
        accepted += u64::from(outcome.unwrap_or_else(|_| panic!("repeat this with TICKETRAIL_TEST_SEED={seed}")));
        tried += 1;
    }
    println!("{tried} texts, {accepted} accepted");
    assert!((tried / 10..tried * 9 / 10).contains(&accepted), "expected both outcomes often");
}

fn mutate(text: String, pieces: &str, dice: &mut Dice) -> Vec<u8> {
    let (mut bytes, pieces) = (text.into_bytes(), pieces.split(' ').chain([" ", "\n"]).collect::<Vec<_>>());
    for _ in 0..dice.below(4) {
        let start = dice.below(bytes.len() + 1);
        let end = bytes.len().min(start + dice.pick(&[0, 0, 1, 1, 2, 8, 1_000]));
        let other = match dice.below(6) {
            0 => Vec::new(),
            1 => vec![dice.below(256) as u8],
            2 => bytes[dice.below(start + 1)..end].to_vec(),
            3 => dice.pick(&pieces).repeat(dice.below(100)).into_bytes(),
            _ => dice.pick(&pieces).into(),
        };
        bytes.splice(start..end, other);
    }
    bytes
}

/// The index has all that `serde_json` finds, and each range is the text of its value.
fn assert_same(ours: Value<'_>, theirs: &serde_json::Value, text: &[u8]) {
    let source = &text[ours.range()];
    assert_eq!(source, source.trim_ascii());
    assert_eq!(&serde_json::from_slice::<serde_json::Value>(source).unwrap(), theirs);
    match theirs {
        serde_json::Value::Null => assert_eq!(ours.content(), Content::Null),
        serde_json::Value::Bool(truth) => assert_eq!(ours.content(), Content::Boolean(*truth)),
        serde_json::Value::Number(_) => assert_eq!(ours.content(), parse(source).unwrap().root().content()),
        serde_json::Value::String(string) => assert_eq!(ours.content(), Content::String(string.as_bytes())),
        serde_json::Value::Array(items) => {
            assert_eq!(ours.content(), Content::List(items.len()));
            items.iter().enumerate().for_each(|(index, item)| assert_same(ours.item(index).unwrap(), item, text));
        }
        serde_json::Value::Object(members) => {
            assert_eq!(ours.content(), Content::Object(members.len()));
            members.iter().for_each(|(key, value)| assert_same(ours.member(key.as_bytes()).unwrap(), value, text));
        }
    }
}

#[test]
fn the_scanner_agrees_with_serde_json() {
    fuzz(|dice| {
        let valid = Data::random(dice, 3).write(dice);
        parse(&valid).expect(&valid);
        let text = mutate(valid, JSON_PIECES, dice);
        let ours = parse(&text);
        match (&ours, serde_json::from_slice(&text)) {
            (Ok(ours), Ok(theirs)) => assert_same(ours.root(), &theirs, &text),
            // It reads numbers as floats.
            (Ok(_), Err(theirs)) => assert!(theirs.to_string().starts_with("number out of range"), "{theirs}"),
            (Err(ours), Ok(_)) => {
                let stricter = ["each key once", "at most 64 levels", "an exponent of at most"];
                assert!(stricter.iter().any(|rule| ours.to_string().contains(rule)), "{ours}: {}", text.escape_ascii());
            }
            (Err(ours), Err(_)) => assert!(ours.line + ours.column <= text.len() + 2, "{ours}"),
        }
        ours.is_ok()
    });
}

#[test]
fn any_text_is_refused_at_a_column_or_is_decided() {
    fuzz(|dice| {
        let input = Data::object(dice, 1);
        let depth = dice.below(3);
        let text = mutate(Term::random(dice, &input, depth).write(dice, 0), CONDITION_PIECES, dice);
        let (text, input) = (String::from_utf8_lossy(&text), input.write(dice));
        let refused = |error: SyntaxError| assert!((1..=text.chars().count() + 1).contains(&error.column), "{error}");
        let names_a_path = |undecided: Option<Undecided>| {
            let Some(Undecided::Error(why)) = undecided else { return };
            let named = [" at input", " at item", " at steps", "cannot read "].iter().any(|root| why.contains(root));
            assert!(named && why.len() <= limits::SAGA_CONDITION_ERROR_BYTES, "{why}");
        };
        match Path::parse(&text) {
            Ok(path) => {
                assert_eq!(Path::parse(&path.to_string()).as_ref(), Ok(&path));
                names_a_path(path.items(&mut Known(&input), 2).err());
                for syntax in [TimeSyntax::Rfc3339, TimeSyntax::AsPrinted] {
                    names_a_path(path.time_ms(syntax, &mut Known(&input)).err());
                }
            }
            Err(error) => refused(error),
        }
        let Ok(condition) = Condition::parse(&text).map_err(refused) else { return false };
        let decided = condition.decide(&mut Known(&input));
        let opposite = format!("not({text})");
        if opposite.len() <= limits::SAGA_CONDITION_BYTES {
            let opposite = Condition::parse(&opposite).expect(&opposite);
            assert_eq!(opposite.reads(), condition.reads());
            assert_eq!(opposite.decide(&mut Known(&input)).map(|truth| !truth), decided);
        }
        names_a_path(decided.err());
        true
    });
}
