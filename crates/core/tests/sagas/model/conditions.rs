//! What a saga reads in its data: conditions, lists and times. A condition is cut up at its words, so the histories write no
//! brackets but those of `has`, and no spaces in strings.

use super::json::{Json, Value};
use super::{Now, Saga, Where};

/// Why there is no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// "A missing path or `null` is an error, never false. So are mixed types, and data that is not JSON."
    Error,
    /// It reads a step of which that is not known yet.
    NotYet,
}

type Read<T> = Result<T, Unanswered>;

/// The one who reads.
#[derive(Clone, Copy)]
struct Reader<'a> {
    saga: &'a Saga,
    /// Its item, with its index.
    item: Option<(usize, &'a Json)>,
    /// Before the start no step can be read.
    has_started: bool,
}

impl Saga {
    fn reader(&self, name: &str) -> Reader<'_> {
        Reader { saga: self, item: self.item(name), has_started: true }
    }

    /// Whether a step is to run.
    pub(crate) fn decide(&self, name: &str) -> Read<bool> {
        self.reader(name).condition(&self.step(name).when)
    }

    pub(super) fn list_of(&self, name: &str) -> Read<Vec<Json>> {
        self.reader(name).list(&self.step(name).each)
    }

    pub(super) fn time_of(&self, name: &str, now: Now) -> Read<u64> {
        self.reader(name).time(&self.step(name).wait_until, now)
    }

    /// Reads the `key` of a step, if it has one.
    pub(super) fn check_key(&self, name: &str) -> Read<()> {
        self.reader(name).key(&self.step(name).key)
    }

    /// "A new start is refused for an error in a list or condition that depends on the input alone."
    pub(crate) fn has_bad_input(&self, now: Now) -> bool {
        let reader = Reader { saga: self, item: None, has_started: false };
        let try_out = |name: &String| -> Read<()> {
            let step = self.step(name);
            if !reader.condition(&step.when)? {
                return Ok(());
            }
            reader.key(&step.key)?;
            if !step.wait_until.is_empty() {
                let is_late = Some(reader.time(&step.wait_until, now)?) >= self.deadline;
                if is_late && now.is_safe_by_default && self.place(name) != Where::AfterPivot {
                    return Err(Unanswered::Error);
                }
            }
            let list = if step.each.is_empty() { Vec::new() } else { reader.list(&step.each)? };
            for item in list.iter().enumerate() {
                let reader = Reader { item: Some(item), ..reader };
                let read = |when, key| if reader.condition(when)? { reader.key(key) } else { Ok(()) };
                if self.inner(name).any(|inner| read(&inner.when, &inner.key) == Err(Unanswered::Error)) {
                    return Err(Unanswered::Error);
                }
            }
            Ok(())
        };
        self.steps().iter().any(|name| try_out(name) == Err(Unanswered::Error))
    }

    /// "`.failed` of an unknown step is not known yet. If that step is being undone, the step that reads it waits, and then
    /// reads true. If it has no undo, or the undo was given up, that is an error."
    fn has_certainly_failed(&self, name: &str) -> Read<bool> {
        match self.unknown.contains(name) {
            false => Ok(self.not_done.contains(name)),
            true if self.undone.contains(name) => Ok(true),
            true if self.needs_undo(name) => Err(Unanswered::NotYet),
            true => Err(Unanswered::Error),
        }
    }
}

impl Reader<'_> {
    /// "From the tightest, `== != < <= > >=`, `not`, `and`, `or`. It stops at the first operand that decides."
    fn condition(self, text: &str) -> Read<bool> {
        if text.is_empty() {
            return Ok(true);
        }
        if let Some((left, right)) = text.split_once(" or ") {
            return Ok(self.condition(left)? || self.condition(right)?);
        }
        if let Some((left, right)) = text.split_once(" and ") {
            return Ok(self.condition(left)? && self.condition(right)?);
        }
        if let Some(rest) = text.strip_prefix("not ") {
            return Ok(!self.condition(rest)?);
        }
        match text.split(' ').collect::<Vec<_>>()[..] {
            [left, operator, right] => compare(&self.operand(left)?, operator, &self.operand(right)?),
            _ => compare(&self.operand(text)?, "==", &Value::Bool(true)),
        }
    }

    fn operand(self, word: &str) -> Read<Value> {
        if let Some(path) = word.strip_prefix("has(") {
            return Ok(Value::Bool(self.find(path.trim_end_matches(')'))?.is_some()));
        }
        match Json::parse(word.as_bytes()) {
            Some(scalar) => Ok(scalar.value),
            None => self.find(word)?.ok_or(Unanswered::Error),
        }
    }

    /// `None`: "`null`, a missing path and an empty output".
    fn find(self, path: &str) -> Read<Option<Value>> {
        let path = path.replace('[', ".").replace(']', "");
        let keys: Vec<&str> = path.split('.').collect();
        let parse = |bytes: &[u8]| Json::parse(bytes).ok_or(Unanswered::Error);
        let (root, keys) = match &keys[..] {
            ["input", keys @ ..] => (Some(parse(&self.saga.input)?), keys),
            ["item", keys @ ..] => (self.item.map(|(_, item)| item.clone()), keys),
            ["steps", ..] if !self.has_started => return Err(Unanswered::NotYet),
            ["steps", step, what, keys @ ..] => {
                // "An inner step is visible only within its item."
                let own_item = self.item.filter(|_| !self.saga.step(step).parent.is_empty());
                let name = own_item.map_or((*step).to_owned(), |(index, _)| format!("{step}[{index}]"));
                let fact = match *what {
                    "output" => None,
                    "done" => Some(self.saga.done.contains(&name)),
                    "skipped" => Some(self.saga.skipped.contains(&name)),
                    _ => Some(self.saga.has_certainly_failed(&name)?),
                };
                if let Some(fact) = fact {
                    return Ok(Some(Value::Bool(fact)));
                }
                (self.saga.outputs.get(&name).map(|output| parse(output)).transpose()?, keys)
            }
            _ => return Err(Unanswered::Error),
        };
        let found = keys.iter().fold(root, |json, key| json.and_then(|json| json.get(key)));
        Ok(found.map(|json| json.value).filter(|value| *value != Value::Null))
    }

    /// "A list of at most 1,000 items. Anything else is an error."
    fn list(self, path: &str) -> Read<Vec<Json>> {
        match self.find(path)? {
            Some(Value::List(items)) if items.len() <= 1_000 => Ok(items),
            Some(_) | None => Err(Unanswered::Error),
        }
    }

    /// "A path to a string or an integer. Anything else fails the step."
    fn key(self, path: &str) -> Read<()> {
        let is_fine = path.is_empty() || matches!(self.find(path)?, Some(Value::Text(_) | Value::Number(_)));
        if is_fine { Ok(()) } else { Err(Unanswered::Error) }
    }

    /// "An RFC 3339 time, at most 366 days ahead. Anything else is an error."
    fn time(self, path: &str, now: Now) -> Read<u64> {
        let Some(Value::Text(text)) = self.find(path)? else { return Err(Unanswered::Error) };
        millis(&text).filter(|at| *at <= now.cluster + 366 * 86_400_000).ok_or(Unanswered::Error)
    }
}

/// "Only numbers have an order."
fn compare(left: &Value, operator: &str, right: &Value) -> Read<bool> {
    match (left, operator, right) {
        (Value::Number(left), "<", Value::Number(right)) => Ok(left < right),
        (Value::Number(left), "<=", Value::Number(right)) => Ok(left <= right),
        (Value::Number(left), ">", Value::Number(right)) => Ok(left > right),
        (Value::Number(left), ">=", Value::Number(right)) => Ok(left >= right),
        (Value::Number(_), "==" | "!=", Value::Number(_))
        | (Value::Text(_), "==" | "!=", Value::Text(_))
        | (Value::Bool(_), "==" | "!=", Value::Bool(_)) => Ok((left == right) == (operator == "==")),
        _ => Err(Unanswered::Error),
    }
}

/// A time in a January, in UTC: `2026-01-01T00:02:00Z`.
fn millis(text: &str) -> Option<u64> {
    let numbers: Option<Vec<u64>> =
        text.strip_suffix('Z')?.split(['-', 'T', ':']).map(|number| number.parse().ok()).collect();
    let [year, 1, day, hour, minute, second] = numbers?[..] else { return None };
    let days = (1970..year).map(|year| if year % 4 == 0 { 366 } else { 365 }).sum::<u64>() + day - 1;
    Some((((days * 24 + hour) * 60 + minute) * 60 + second) * 1_000)
}
