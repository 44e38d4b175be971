//! Which step is meant: one of the saga, or an inner step of one item.

use crate::fault::Fault;
use crate::rejection::{Rejection, invalid};
use crate::saga::instance::Instance;

/// An item of a list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(crate) struct Item {
    /// The step that names the list.
    #[prost(uint32, tag = "1")]
    pub each: u32,
    /// Its place in the list, from 0.
    #[prost(uint32, tag = "2")]
    pub index: u32,
}

/// A step of a saga, or of one of its items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct At {
    /// Its number in the definition.
    pub step: u32,
    /// The item, if it is an inner step.
    pub item: Option<Item>,
}

impl From<u32> for At {
    fn from(step: u32) -> Self {
        Self { step, item: None }
    }
}

impl At {
    /// An inner step of an item.
    pub(crate) fn inner(step: u32, item: Item) -> Self {
        Self { step, item: Some(item) }
    }

    /// The step that stands for it in the saga's graph.
    pub(crate) fn outer(self) -> u32 {
        self.item.map_or(self.step, |item| item.each)
    }

    /// What keys hold of it. For an outer step, that is its number.
    pub(crate) fn number(self) -> u64 {
        let item = self.item.map_or(0, |item| u64::from(item.index).saturating_add(1));
        item.wrapping_shl(u32::BITS) | u64::from(self.step)
    }
}

impl Instance {
    /// What workers and operators call a step: `pay`, or `reserve[3]`.
    pub(crate) fn name(&self, at: At) -> Result<String, Fault> {
        let name = &self.step(at.step)?.name;
        Ok(at.item.map_or_else(|| name.clone(), |item| format!("{name}[{}]", item.index)))
    }

    /// The step that an operator names.
    pub(crate) fn named(&self, name: &str) -> Result<At, Rejection> {
        let indexed = name.strip_suffix(']').and_then(|rest| rest.split_once('['));
        let (plain, index) = match indexed.and_then(|(plain, digits)| Some((plain, index_of(digits)?))) {
            Some((plain, index)) => (plain, Some(index)),
            None => (name, None),
        };
        let found = self.definition.number_of(plain).map(|step| (step, self.graph.each_of(step)));
        match (found, index) {
            (Some((step, None)), None) => Ok(step.into()),
            (Some((step, Some(each))), Some(index)) => match self.record.each(each).map(|each| each.count) {
                Some(count) if index >= count => {
                    Err(invalid("step", format!("expected an index below {count}, but got {name:?}")))
                }
                Some(_) | None => Ok(At::inner(step, Item { each, index })),
            },
            (Some((_, Some(_))), None) => {
                Err(invalid("step", format!("expected the index of an item, as in {name}[0], but got {name:?}")))
            }
            (Some((_, None)), Some(_)) | (None, _) => {
                let known: Vec<&str> = self.definition.steps.iter().map(|step| step.name.as_str()).collect();
                Err(invalid("step", format!("expected one of {}, but got {name:?}", known.join(", "))))
            }
        }
    }
}

/// An index has one spelling, because it is a part of the idempotency key.
fn index_of(digits: &str) -> Option<u32> {
    digits.parse().ok().filter(|index: &u32| index.to_string() == digits)
}
