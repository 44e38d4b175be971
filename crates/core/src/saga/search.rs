//! The `search` of a definition: values in a saga's input and outputs become search keys. A value that gives no key never fails the saga.

use bytes::Bytes;

use crate::condition::{Path, Root, Undecided};
use crate::fault::Fault;
use crate::json::{Content, Value};
use crate::limits;
use crate::names::control_character;
use crate::query::SagaSearchGap;
use crate::rejection::{Rejection, invalid};
use crate::saga::at::At;
use crate::saga::definition::SagaDefinition;
use crate::saga::facts::{Scanned, scan};
use crate::saga::instance::{Instance, SagaRecord};
use crate::saga::list;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// Parses the paths of a definition's `search`.
pub(crate) fn parse(definition: &SagaDefinition) -> Result<Vec<Path>, Rejection> {
    let (count, most) = (definition.search.len(), limits::SAGA_ALL_SEARCH_KEYS);
    if count > most {
        return Err(invalid("search", format!("expected at most {most} paths, but got {count}")));
    }
    let paths = definition.search.iter().enumerate();
    paths.map(|(index, path)| Path::parse(path).map_err(|e| invalid(&field(index), e.to_string()))).collect()
}

/// Checks that each path reads the input, or the output of an outer step.
pub(crate) fn check(definition: &SagaDefinition, paths: &[Path]) -> Result<(), Rejection> {
    for (index, path) in paths.iter().enumerate() {
        let reason = match path.root() {
            _ if paths.iter().take(index).any(|earlier| earlier == path) => {
                format!("expected each path once, but {path} is there again; remove it")
            }
            Root::Input => continue,
            Root::Item => "expected a path in the input or in an output, but this one reads `item`".to_owned(),
            Root::Output(name) => match definition.step_named(name) {
                None => {
                    let known = definition.steps.iter().filter(|step| step.parent.is_empty());
                    let known = known.map(|step| step.name.as_str()).collect::<Vec<_>>().join(", ");
                    format!("expected the output of a step, but there is no {name:?}; the steps are {known}")
                }
                Some(step) if !step.parent.is_empty() => {
                    format!("expected the output of an outer step, but {name:?} runs for each item")
                }
                Some(step) if !step.kind().has_output() => {
                    format!("expected the output of a step with a queue or a signal, but {name:?} has neither")
                }
                Some(_) => continue,
            },
        };
        return Err(invalid(&field(index), reason));
    }
    Ok(())
}

fn field(index: usize) -> String {
    format!("search[{index}]")
}

impl SagaRecord {
    /// The search keys of its start, and those from its payloads.
    pub(crate) fn all_search_keys(&self) -> impl Iterator<Item = &String> {
        self.search_keys.iter().chain(&self.payload_keys)
    }
}

impl Instance {
    /// Adds the search keys in its input.
    pub(crate) fn index_input(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if self.expressions.search.iter().any(|path| *path.root() == Root::Input) {
            let input = self.scanned(txn, &Root::Input)?;
            self.index(txn, None, &input);
        }
        Ok(())
    }

    /// Adds the search keys in the output of a step.
    pub(crate) fn index_output(&mut self, txn: &mut Txn<'_>, at: At, output: &Bytes) {
        if self.expressions.search.iter().any(|path| self.source(path) == Some(at.step)) {
            txn.count_scanned(output.len());
            self.index(txn, Some(at.step), &scan(output.clone()));
        }
    }

    /// Adds all search keys that can be read by now, after a migration. Those of earlier versions stay.
    pub(crate) fn index_all(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        self.record.search_gaps.clear();
        self.index_input(txn)?;
        let marks = self.record.marks();
        let answered = marks.succeeded() | Steps(self.record.early).without(marks.failed);
        let read: Steps = self.expressions.search.iter().filter_map(|path| self.source(path)).collect();
        for at in (answered & read).iter().map(At::from) {
            let output = self.output(txn, at)?;
            self.index_output(txn, at, &output);
        }
        Ok(())
    }

    /// Follows the paths into `text`, which is the output of `source`, or else the input.
    fn index(&mut self, txn: &mut Txn<'_>, source: Option<u32>, text: &Scanned) {
        let expressions = self.expressions.clone();
        for path in &expressions.search {
            if self.source(path) != source {
                continue;
            }
            let added = match text {
                Ok(document) => path.locate(document.as_deref()).and_then(|value| self.add_keys(txn, value)),
                Err(Undecided::Error(_) | Undecided::NotKnown) => {
                    Err(format!("the {} is not JSON", if source.is_some() { "output" } else { "input" }))
                }
            };
            let path = path.to_string();
            self.record.search_gaps.retain(|gap| gap.path != path);
            self.record.search_gaps.extend(added.err().map(|reason| SagaSearchGap { path, reason }));
        }
    }

    /// Adds a value as a key, or each element of a list. The error is about the first that gave none.
    fn add_keys(&mut self, txn: &mut Txn<'_>, value: Value<'_>) -> Result<(), String> {
        let Content::List(count) = value.content() else {
            return self.add_key(txn, value).map_err(|why| format!("it {why}"));
        };
        let mut added = if count == 0 { Err("it is an empty list".to_owned()) } else { Ok(()) };
        for (index, element) in (0..count).filter_map(|index| Some((index, value.item(index)?))) {
            if let Err(why) = self.add_key(txn, element) {
                added = added.and_then(|()| Err(format!("its element {index} {why}")));
            }
        }
        added
    }

    fn add_key(&mut self, txn: &mut Txn<'_>, value: Value<'_>) -> Result<(), String> {
        let key = key_of(value.content())?;
        if self.record.all_search_keys().any(|known| *known == key) {
            return Ok(());
        }
        if self.record.all_search_keys().count() >= limits::SAGA_ALL_SEARCH_KEYS {
            return Err(format!("is over the limit of {} keys for a saga", limits::SAGA_ALL_SEARCH_KEYS));
        }
        list::add_search_key(txn, self.number, &self.record, &key);
        self.record.payload_keys.push(key);
        Ok(())
    }
}

/// The error completes a sentence about the value, and never quotes it.
fn key_of(content: Content<'_>) -> Result<String, String> {
    let most = limits::ID_BYTES;
    let key = match content {
        Content::String(text) if text.len() > most => return Err(format!("is longer than {most} bytes")),
        Content::String(text) => String::from_utf8(text.to_vec()).map_err(|_| "is not valid Unicode")?,
        Content::Number(number) => number.integer(most).ok_or("has a fraction or too many digits")?,
        Content::Null | Content::Boolean(_) | Content::List(_) | Content::Object(_) => {
            return Err(format!("is {}", content.type_name()));
        }
    };
    match control_character(&key) {
        Some(_) => Err("has a control character".to_owned()),
        None if key.is_empty() => Err("is an empty string".to_owned()),
        None => Ok(key),
    }
}
