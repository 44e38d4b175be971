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
            self.index(txn, None, &input, self.graph.all);
        }
        Ok(())
    }

    /// Adds the search keys in the output of a step.
    pub(crate) fn index_output(&mut self, txn: &mut Txn<'_>, at: At, output: &Bytes) {
        if self.searched_steps().has(at.step) {
            txn.count_scanned(output.len());
            self.index(txn, Some(at.step), &scan(output.clone()), self.awaited_outputs());
        }
    }

    /// Adds all search keys that can be read by now, after a migration. Those of earlier versions get the places that are left.
    pub(crate) fn index_all(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        self.record.search_gaps.clear();
        if self.expressions.search.is_empty() {
            return Ok(());
        }
        let earlier = std::mem::take(&mut self.record.payload_keys);
        earlier.iter().for_each(|key| list::remove_search_key(txn, self.number, &self.record, key));
        self.index_input(txn)?;
        let (marks, awaited) = (self.record.marks(), self.awaited_outputs());
        let answered = (marks.succeeded() | Steps(self.record.early).without(marks.failed)) & self.searched_steps();
        for step in answered.iter() {
            let output = self.output(txn, step.into())?;
            txn.count_scanned(output.len());
            self.index(txn, Some(step), &scan(output), awaited | answered.filter(|later| later > step));
        }
        let reserved = self.paths_into(awaited);
        for key in earlier {
            self.add_key(txn, key, reserved);
        }
        Ok(())
    }

    /// The steps whose outputs its `search` reads.
    fn searched_steps(&self) -> Steps {
        self.expressions.search.iter().filter_map(|path| self.source(path)).collect()
    }

    /// The steps that may still get an output.
    fn awaited_outputs(&self) -> Steps {
        self.graph.all.without(Steps(self.record.done) | Steps(self.record.early))
    }

    /// How many paths read the outputs of these steps.
    fn paths_into(&self, steps: Steps) -> usize {
        self.expressions.search.iter().filter(|path| self.source(path).is_some_and(|step| steps.has(step))).count()
    }

    /// Follows the paths into `text`, which is the output of `source`, or else the input. The outputs of `unread` are still to come.
    fn index(&mut self, txn: &mut Txn<'_>, source: Option<u32>, text: &Scanned, unread: Steps) {
        let expressions = self.expressions.clone();
        let paths: Vec<&Path> = expressions.search.iter().filter(|path| self.source(path) == source).collect();
        let mut reserved = self.paths_into(unread.filter(|step| Some(step) != source)).saturating_add(paths.len());
        for path in paths {
            reserved = reserved.saturating_sub(1);
            let added = match text {
                Ok(document) => path.locate(document.as_deref()).and_then(|value| self.add_keys(txn, value, reserved)),
                // A scan says "it is not JSON", and where.
                Err(Undecided::Error(why)) => {
                    Err(why.replacen("it", if source.is_some() { "the output" } else { "the input" }, 1))
                }
                Err(Undecided::NotKnown) => continue,
            };
            let path = path.to_string();
            self.record.search_gaps.retain(|gap| gap.path != path);
            self.record.search_gaps.extend(added.err().map(|reason| SagaSearchGap { path, reason }));
        }
    }

    /// Adds a value as a key, or each element of a list. A path's first key may take any place, and its others leave `reserved` places
    /// for later paths. The error is about the first value that gave no key.
    fn add_keys(&mut self, txn: &mut Txn<'_>, value: Value<'_>, reserved: usize) -> Result<(), String> {
        let mut has_key = false;
        let mut add = |value: Value<'_>| {
            let key = key_of(value.content())?;
            let reserved = if std::mem::replace(&mut has_key, true) { reserved } else { 0 };
            let over = || format!("is over the limit of {} keys for a saga", limits::SAGA_ALL_SEARCH_KEYS);
            self.add_key(txn, key, reserved).then_some(()).ok_or_else(over)
        };
        let Content::List(count) = value.content() else { return add(value).map_err(|why| format!("it {why}")) };
        let mut added = if count == 0 { Err("it is an empty list".to_owned()) } else { Ok(()) };
        for (index, element) in (0..count).filter_map(|index| Some((index, value.item(index)?))) {
            if let Err(why) = add(element) {
                added = added.and_then(|()| Err(format!("its element {index} {why}")));
            }
        }
        added
    }

    /// Adds a key if that leaves `reserved` places free. Returns whether the saga has it now.
    fn add_key(&mut self, txn: &mut Txn<'_>, key: String, reserved: usize) -> bool {
        if self.record.all_search_keys().any(|known| *known == key) {
            return true;
        }
        let has_room = self.record.all_search_keys().count().saturating_add(reserved) < limits::SAGA_ALL_SEARCH_KEYS;
        if has_room {
            list::add_search_key(txn, self.number, &self.record, &key);
            self.record.payload_keys.push(key);
        }
        has_room
    }
}

/// The error completes a sentence about the value, and never quotes it.
fn key_of(content: Content<'_>) -> Result<String, String> {
    let most = limits::ID_BYTES;
    let key = match content {
        Content::String(text) => String::from_utf8(text.to_vec()).map_err(|_| "is not valid Unicode")?,
        Content::Number(number) => number.integer(most).ok_or("has a fraction or too many digits")?,
        Content::Null | Content::Boolean(_) | Content::List(_) | Content::Object(_) => {
            return Err(format!("is {}", content.type_name()));
        }
    };
    match control_character(&key) {
        Some(_) => Err("has a control character".to_owned()),
        None if key.len() > most => Err(format!("is longer than {most} bytes")),
        None if key.is_empty() => Err("is an empty string".to_owned()),
        None => Ok(key),
    }
}
