//! Deciding a condition, from left to right.

use super::path::Source;
use super::{Comparison, Expression, Facts, Path, Undecided};
use crate::json::Content;

pub(super) fn truth(expression: &Expression, facts: &mut impl Facts) -> Result<bool, Undecided> {
    match expression {
        // The parser lets no other literal than `true` and `false` stand alone.
        Expression::Literal(literal) => Ok(literal.root().content() == Content::Boolean(true)),
        Expression::Path(path) => {
            let source = path.source(facts)?;
            let content = path.content(&source, "a boolean")?;
            if let Content::Boolean(truth) = content { Ok(truth) } else { Err(path.mistyped("a boolean", content)) }
        }
        Expression::Flag { step, flag, written } => {
            facts.flag(step, *flag).map_err(|undecided| undecided.while_reading(written))
        }
        Expression::Has(path) => Ok(path.exists(&path.source(facts)?)),
        Expression::Compare(left, comparison, right) => compare(left, *comparison, right, facts),
        Expression::Not(inner) => Ok(!truth(inner, facts)?),
        Expression::And(left, right) => Ok(truth(left, facts)? && truth(right, facts)?),
        Expression::Or(left, right) => Ok(truth(left, facts)? || truth(right, facts)?),
    }
}

/// The left side is checked before the right one is read: its error does not wait for what is not known yet.
fn compare(
    left: &Expression,
    comparison: Comparison,
    right: &Expression,
    facts: &mut impl Facts,
) -> Result<bool, Undecided> {
    let wanted = if comparison.needs_order() { Some("a number") } else { right.type_name() };
    let left = Side::read(left, facts)?;
    let left = left.scalar(wanted)?;
    let right = Side::read(right, facts)?;
    let right = right.scalar(Some(left.type_name()))?;
    let order =
        if let (Content::Number(left), Content::Number(right)) = (left, right) { Some(left.cmp(&right)) } else { None };
    Ok(match comparison {
        Comparison::Equal => left == right,
        Comparison::Unequal => left != right,
        Comparison::Less => order.is_some_and(|order| order.is_lt()),
        Comparison::AtMost => order.is_some_and(|order| order.is_le()),
        Comparison::Greater => order.is_some_and(|order| order.is_gt()),
        Comparison::AtLeast => order.is_some_and(|order| order.is_ge()),
    })
}

/// One side of a comparison. The parser has checked the types of all but paths.
enum Side<'a> {
    Known(Content<'a>),
    Path(&'a Path, Source),
}

impl<'a> Side<'a> {
    fn read(expression: &'a Expression, facts: &mut impl Facts) -> Result<Side<'a>, Undecided> {
        Ok(match expression {
            Expression::Literal(literal) => Side::Known(literal.root().content()),
            Expression::Path(path) => Side::Path(path, path.source(facts)?),
            Expression::Flag { .. }
            | Expression::Has(_)
            | Expression::Compare(..)
            | Expression::Not(_)
            | Expression::And(..)
            | Expression::Or(..) => Side::Known(Content::Boolean(truth(expression, facts)?)),
        })
    }

    /// Its value, which must be of the type `wanted`, or else any that can be compared.
    fn scalar(&self, wanted: Option<&str>) -> Result<Content<'_>, Undecided> {
        let (path, source) = match self {
            Side::Known(content) => return Ok(*content),
            Side::Path(path, source) => (path, source),
        };
        let expected = wanted.unwrap_or("a boolean, a number or a string");
        let content = path.content(source, expected)?;
        let is_scalar = matches!(content, Content::Boolean(_) | Content::Number(_) | Content::String(_));
        if is_scalar && wanted.is_none_or(|wanted| wanted == content.type_name()) {
            Ok(content)
        } else {
            Err(path.mistyped(expected, content))
        }
    }
}

impl Expression {
    /// The type of its value, as [`Content::type_name`] has it, unless that depends on the data.
    pub(super) fn type_name(&self) -> Option<&'static str> {
        match self {
            Expression::Literal(literal) => Some(literal.root().content().type_name()),
            Expression::Path(_) => None,
            Expression::Flag { .. }
            | Expression::Has(_)
            | Expression::Compare(..)
            | Expression::Not(_)
            | Expression::And(..)
            | Expression::Or(..) => Some("a boolean"),
        }
    }
}
