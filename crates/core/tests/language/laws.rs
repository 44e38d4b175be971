//! Random conditions over random data agree with a naive evaluator, which never sees a text.

use std::mem::discriminant;

use ticketrail_core::condition::{Condition, Undecided};

use crate::data::{self, Data, WORDS};
use crate::dice::Dice;
use crate::json::compare;
use crate::known::Known;

const SIGNS: [&str; 6] = ["==", "!=", "<", "<=", ">", ">="];

/// A condition, or one side of a comparison.
#[derive(Debug)]
pub(crate) enum Term {
    Literal(Data),
    Path(Route),
    Has(Route),
    /// The text of a flag, and what [`Known`] says of it.
    Flag(&'static str, Option<bool>),
    Compare(Box<Term>, &'static str, Box<Term>),
    Not(Box<Term>),
    And(Box<Term>, Box<Term>),
    Or(Box<Term>, Box<Term>),
}

/// A path into the input: its text, and what is there.
#[derive(Debug)]
pub(crate) struct Route(String, Data);

/// Why there is no value: an error at this path, or (`None`) something that is not known.
type Stop<'a> = Option<&'a str>;

impl Route {
    /// Mostly along the data.
    fn random(dice: &mut Dice, input: &Data) -> Route {
        let (mut text, mut at) = ("input".to_owned(), input);
        loop {
            let next = match at {
                Data::Object(members) if !dice.one_in(20) => {
                    let key = dice.pick(&WORDS);
                    let is_bare = key.is_ascii() && !dice.one_in(4);
                    text += &if is_bare { format!(".{key}") } else { format!("[{}]", data::write_string(key, dice)) };
                    members.get(key)
                }
                Data::List(items) if !dice.one_in(20) => {
                    let index = dice.below(items.len() + 1);
                    text += &format!("[{index}]");
                    items.get(index)
                }
                Data::Null | Data::Boolean(_) | Data::Number(_) | Data::String(_) | Data::List(_) | Data::Object(_) => {
                    return Route(text, at.clone());
                }
            };
            at = next.unwrap_or(&Data::Null);
        }
    }

    /// Mostly to a value of the same type as `like`.
    fn like(dice: &mut Dice, input: &Data, like: &Data) -> Route {
        let found =
            (0..6).map(|_| Route::random(dice, input)).find(|route| discriminant(&route.1) == discriminant(like));
        found.unwrap_or_else(|| Route::random(dice, input))
    }
}

impl Term {
    pub(crate) fn random(dice: &mut Dice, input: &Data, depth: usize) -> Term {
        let inner = |dice: &mut Dice| Box::new(Term::random(dice, input, depth - 1));
        match dice.below(if depth == 0 { 8 } else { 20 }) {
            0 => Term::Literal(Data::Boolean(dice.one_in(2))),
            1 => Term::Path(Route::like(dice, input, &Data::Boolean(true))),
            2 => Term::Has(Route::random(dice, input)),
            3 => {
                let flags =
                    [("steps.a-b.done", Some(true)), ("steps.a.skipped", Some(false)), ("steps.open.failed", None)];
                let (text, truth) = dice.pick(&flags);
                Term::Flag(text, truth)
            }
            4..8 => {
                let is_number = !dice.one_in(3);
                let side = |dice: &mut Dice| {
                    let value =
                        if is_number { Data::Number(data::number(dice)) } else { Data::String(dice.pick(&WORDS)) };
                    Box::new(if dice.one_in(2) {
                        Term::Path(Route::like(dice, input, &value))
                    } else {
                        Term::Literal(value)
                    })
                };
                Term::Compare(side(dice), dice.pick(&SIGNS[..if is_number { 6 } else { 2 }]), side(dice))
            }
            8 => Term::Compare(inner(dice), dice.pick(&SIGNS[..2]), inner(dice)),
            9..12 => Term::Not(inner(dice)),
            12..16 => Term::And(inner(dice), inner(dice)),
            _ => Term::Or(inner(dice), inner(dice)),
        }
    }

    /// In brackets if it binds less than `least`, and now and then without need.
    pub(crate) fn write(&self, dice: &mut Dice, least: u8) -> String {
        let (binds, text) = match self {
            Term::Or(left, right) => (0, format!("{} or {}", left.write(dice, 0), right.write(dice, 0))),
            Term::And(left, right) => (1, format!("{} and {}", left.write(dice, 1), right.write(dice, 1))),
            Term::Not(inner) => (2, format!("not {}", inner.write(dice, 2))),
            Term::Compare(left, sign, right) => (3, format!("{}{sign}{}", left.write(dice, 4), right.write(dice, 4))),
            Term::Literal(value) => (4, value.write(dice)),
            Term::Path(route) => (4, route.0.clone()),
            Term::Has(route) => (4, format!("has({})", route.0)),
            Term::Flag(text, _) => (4, (*text).to_owned()),
        };
        if binds < least || dice.one_in(10) { format!("({text})") } else { text }
    }

    fn truth(&self) -> Result<bool, Stop<'_>> {
        Ok(self.value(Some(&Data::Boolean(true)))? == Data::Boolean(true))
    }

    /// A path must lead to a scalar, of the same type as `like`.
    fn value(&self, like: Option<&Data>) -> Result<Data, Stop<'_>> {
        Ok(Data::Boolean(match self {
            Term::Literal(value) => return Ok(value.clone()),
            Term::Path(Route(text, value)) => {
                let fits = like.is_none_or(|like| discriminant(like) == discriminant(value));
                let is_scalar = matches!(value, Data::Boolean(_) | Data::Number(_) | Data::String(_));
                return if fits && is_scalar { Ok(value.clone()) } else { Err(Some(text)) };
            }
            Term::Has(route) => route.1 != Data::Null,
            Term::Flag(_, truth) => truth.ok_or(None)?,
            Term::Not(inner) => !inner.truth()?,
            Term::And(left, right) => left.truth()? && right.truth()?,
            Term::Or(left, right) => left.truth()? || right.truth()?,
            Term::Compare(left, sign, right) => {
                let like = if sign.contains(['<', '>']) { Some(&Data::Number(0)) } else { right.example() };
                let left = left.value(like)?;
                match (*sign, &left, &right.value(Some(&left))?) {
                    ("==", left, right) => left == right,
                    ("!=", left, right) => left != right,
                    ("<", Data::Number(left), Data::Number(right)) => left < right,
                    ("<=", Data::Number(left), Data::Number(right)) => left <= right,
                    (">", Data::Number(left), Data::Number(right)) => left > right,
                    (">=", Data::Number(left), Data::Number(right)) => left >= right,
                    other => panic!("expected numbers, but got {other:?}"),
                }
            }
        }))
    }

    /// A value of its type, unless that depends on the data.
    fn example(&self) -> Option<&Data> {
        if let Term::Literal(value) = self {
            return Some(value);
        }
        (!matches!(self, Term::Path(_))).then_some(&Data::Boolean(true))
    }
}

#[test]
fn conditions_agree_with_the_naive_evaluator() {
    let mut seen = [0; 4];
    for seed in 0..4_000 {
        let dice = &mut Dice::new(seed);
        let input = Data::object(dice, 2);
        let term = Term::random(dice, &input, 3);
        let (input, text) = (input.write(dice), term.write(dice, 0));
        if text.len() > ticketrail_core::limits::SAGA_CONDITION_BYTES {
            continue;
        }
        let condition = Condition::parse(&text).unwrap_or_else(|error| panic!("seed {seed}: {text}: {error}"));
        let outcome = match (condition.decide(&mut Known(&input)), term.truth()) {
            (Ok(found), Ok(expected)) if found == expected => usize::from(found),
            (Err(Undecided::NotKnown), Err(None)) => 2,
            (Err(Undecided::Error(why)), Err(Some(path))) if why.contains(&format!(" at {path}, but ")) => 3,
            (found, expected) => panic!("seed {seed}: expected {expected:?} of {text} in {input}, but got {found:?}"),
        };
        seen[outcome] += 1;
    }
    assert!(seen.iter().all(|count| *count > 100), "false, true, not known, errors: {seen:?}");
}

#[test]
fn numbers_compare_as_integers_do_however_they_are_written() {
    for seed in 0..4_000 {
        let dice = &mut Dice::new(seed);
        let numbers = [data::number(dice), data::number(dice)];
        let [left, right] = numbers.map(|number| data::write_number(number, dice));
        assert_eq!(compare(&left, &right), numbers[0].cmp(&numbers[1]), "seed {seed}: {left} and {right}");
    }
}
