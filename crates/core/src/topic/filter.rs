//! Which events a subscription gets.

use prost::Message;

use crate::limits;
use crate::queue::message::Content;
use crate::rejection::{Rejection, invalid};

/// Selects events. An event must pass the types and every condition; without any, all events pass.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EventFilter {
    /// One of these types; empty: any.
    #[prost(string, repeated, tag = "1")]
    pub types: Vec<String>,
    /// Conditions on tags.
    #[prost(message, repeated, tag = "2")]
    pub tags: Vec<TagCondition>,
}

/// An event must have this tag, and its value must be one of `any_of` or begin with one of `prefixes`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TagCondition {
    /// The tag's name.
    #[prost(string, tag = "1")]
    pub tag: String,
    /// Values.
    #[prost(string, repeated, tag = "2")]
    pub any_of: Vec<String>,
    /// Beginnings of values. Every value begins with an empty one.
    #[prost(string, repeated, tag = "3")]
    pub prefixes: Vec<String>,
}

impl EventFilter {
    /// Whether an event passes the filter.
    pub(crate) fn admits(&self, event: &Content) -> bool {
        (self.types.is_empty() || self.types.contains(&event.r#type))
            && self.tags.iter().all(|condition| condition.admits(event))
    }
}

impl TagCondition {
    fn admits(&self, event: &Content) -> bool {
        event.tags.get(&self.tag).is_some_and(|value| {
            self.any_of.contains(value) || self.prefixes.iter().any(|prefix| value.starts_with(prefix))
        })
    }
}

/// Checks a filter.
pub(crate) fn check(filter: &EventFilter) -> Result<(), Rejection> {
    let len = filter.encoded_len();
    if len > limits::FILTER_BYTES {
        return Err(invalid("filter", format!("expected at most {} bytes, but got {len}", limits::FILTER_BYTES)));
    }
    for condition in &filter.tags {
        if condition.tag.is_empty() {
            return Err(invalid("filter", "expected the name of a tag in each condition, but one has none"));
        }
        if condition.any_of.is_empty() && condition.prefixes.is_empty() {
            let reason = format!(
                "expected values or prefixes for the tag {:?}, but there are none; an empty prefix admits every value",
                condition.tag
            );
            return Err(invalid("filter", reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(r#type: &str, tags: &[(&str, &str)]) -> Content {
        let tags = tags.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Content { r#type: r#type.into(), tags, ..Content::default() }
    }

    fn condition(tag: &str, any_of: &[&str], prefixes: &[&str]) -> TagCondition {
        let owned = |texts: &[&str]| texts.iter().map(|text| text.to_string()).collect();
        TagCondition { tag: tag.into(), any_of: owned(any_of), prefixes: owned(prefixes) }
    }

    #[test]
    fn an_event_must_pass_every_condition() {
        let order = event("OrderPlaced", &[("region", "eu-west"), ("tier", "gold")]);
        let filter = |types: &[&str], tags: &[TagCondition]| EventFilter {
            types: types.iter().map(|t| t.to_string()).collect(),
            tags: tags.to_vec(),
        };
        assert!(filter(&[], &[]).admits(&order));
        assert!(filter(&["OrderPaid", "OrderPlaced"], &[]).admits(&order));
        assert!(!filter(&["OrderPaid"], &[]).admits(&order));
        assert!(filter(&[], &[condition("region", &["eu-west"], &[])]).admits(&order));
        assert!(filter(&[], &[condition("region", &["us"], &["eu-"])]).admits(&order));
        assert!(!filter(&[], &[condition("region", &["eu"], &[])]).admits(&order), "a value is compared whole");
        assert!(filter(&[], &[condition("tier", &[], &[""])]).admits(&order), "the tag exists");
        assert!(!filter(&[], &[condition("shop", &[], &[""])]).admits(&order), "there is no such tag");
        let both = [condition("region", &[], &["eu"]), condition("tier", &["silver"], &[])];
        assert!(!filter(&[], &both).admits(&order));
    }

    #[test]
    fn a_filter_that_could_admit_nothing_is_refused() {
        let refused = |tags: Vec<TagCondition>| {
            let Err(Rejection::Invalid(wrong)) = check(&EventFilter { types: Vec::new(), tags }) else {
                panic!("it was let through")
            };
            wrong.reason
        };
        assert!(refused(vec![condition("region", &[], &[])]).contains("\"region\""));
        assert!(refused(vec![condition("", &["x"], &[])]).contains("the name of a tag"));
        assert!(refused(vec![condition("region", &["x".repeat(1_024).as_str()], &[])]).contains("at most 1024 bytes"));
        assert_eq!(check(&EventFilter::default()), Ok(()));
    }
}
