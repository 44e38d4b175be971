//! The language of a saga's `when`, `each` and `wait_until`: conditions, and paths into JSON.
//!
//! A typo must not skip a payment. So outside `has`, data that is missing, `null` or of another type is an error, never
//! false. The grammar, the decisions and the texts of errors are part of the replicated format. No error quotes the data.

mod decide;
mod parse;
mod path;
mod printed_time;
mod rfc3339;

use std::rc::Rc;

use crate::json::Document;
use crate::limits;

pub use path::{Excerpt, Path, TimeSyntax};

/// A condition that is well formed, and that some data can make true or false.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition(Expression);

/// The text in which a path begins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Root {
    /// `input`.
    Input,
    /// `item`.
    Item,
    /// `steps.NAME.output`.
    Output(String),
}

/// What a condition can ask about the end of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Flag {
    /// It was acked or completed.
    Done,
    /// It was skipped.
    Skipped,
    /// It certainly had no effect.
    Failed,
}

/// Something that a condition may read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Read {
    /// A text.
    Text(Root),
    /// A flag of the step with this name.
    Flag(String, Flag),
}

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Undecided {
    /// There will never be one. From this module, the text names the path, within [`limits::SAGA_CONDITION_ERROR_BYTES`].
    Error(String),
    /// It depends on something that is not known yet.
    NotKnown,
}

/// What a saga knows when a condition is decided. Only what the decision needs is asked for, from left to right.
pub trait Facts {
    /// The text of `root`, or `None` if it is empty or absent. An error need not name the path.
    fn document(&mut self, root: &Root) -> Result<Option<Rc<Document>>, Undecided>;

    /// What `path` leads to, if that is known without its text. An error need not name the path.
    fn excerpt(&mut self, _path: &Path) -> Result<Option<Excerpt>, Undecided> {
        Ok(None)
    }

    /// Whether `flag` holds for the step named `step`.
    fn flag(&mut self, step: &str, flag: Flag) -> Result<bool, Undecided>;
}

/// Why a text is not a condition, or not a path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected} at column {column}, but {found}")]
pub struct SyntaxError {
    /// The character of the text, from 1.
    pub column: usize,
    /// What could stand there: "a value".
    pub expected: &'static str,
    /// What is wrong, as a clause: "the text ends".
    pub found: String,
}

/// Its depth is bounded by the length of the text, and so is every recursion over it.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Expression {
    /// A boolean, a number or a string.
    Literal(Document),
    Path(Path),
    Flag {
        step: String,
        flag: Flag,
        written: String,
    },
    Has(Path),
    Compare(Box<Expression>, Comparison, Box<Expression>),
    Not(Box<Expression>),
    And(Box<Expression>, Box<Expression>),
    Or(Box<Expression>, Box<Expression>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

impl Condition {
    /// Parses a text of at most [`limits::SAGA_CONDITION_BYTES`]. A mistake of types that shows without any data, such as
    /// `input.name < "m"`, is refused here.
    pub fn parse(text: &str) -> Result<Condition, SyntaxError> {
        parse::condition(text).map(Condition)
    }

    /// All that it may read, each once, in the order of the text.
    pub fn reads(&self) -> Vec<Read> {
        let mut reads = Vec::new();
        self.0.each_operand(&mut |operand| {
            let read = match operand {
                Operand::Path(path) => Read::Text(path.root().clone()),
                Operand::Flag(step, flag) => Read::Flag(step.to_owned(), flag),
            };
            if !reads.contains(&read) {
                reads.push(read);
            }
        });
        reads
    }

    /// The paths that it may read, in the order of the text.
    pub(crate) fn paths(&self) -> Vec<&Path> {
        let mut paths = Vec::new();
        self.0.each_operand(&mut |operand| match operand {
            Operand::Path(path) => paths.push(path),
            Operand::Flag(..) => {}
        });
        paths
    }

    /// Whether it holds. It stops at the first operand that decides, or that is undecided.
    pub fn decide(&self, facts: &mut impl Facts) -> Result<bool, Undecided> {
        decide::truth(&self.0, facts)
    }
}

/// What an expression reads.
enum Operand<'a> {
    Path(&'a Path),
    Flag(&'a str, Flag),
}

impl Expression {
    fn each_operand<'a>(&'a self, visit: &mut impl FnMut(Operand<'a>)) {
        match self {
            Expression::Literal(_) => {}
            Expression::Path(path) | Expression::Has(path) => visit(Operand::Path(path)),
            Expression::Flag { step, flag, .. } => visit(Operand::Flag(step, *flag)),
            Expression::Not(inner) => inner.each_operand(visit),
            Expression::Compare(left, _, right) | Expression::And(left, right) | Expression::Or(left, right) => {
                left.each_operand(visit);
                right.each_operand(visit);
            }
        }
    }
}

impl Comparison {
    fn needs_order(self) -> bool {
        !matches!(self, Comparison::Equal | Comparison::Unequal)
    }
}

impl Undecided {
    /// Every text has its path near the start, so the cut never reaches it.
    fn error(mut text: String) -> Undecided {
        text.truncate(text.floor_char_boundary(limits::SAGA_CONDITION_ERROR_BYTES));
        Undecided::Error(text)
    }

    /// Adds the path to what [`Facts`] answered.
    fn while_reading(self, path: &str) -> Undecided {
        match self {
            Undecided::Error(why) => Undecided::error(format!("cannot read {path}: {why}")),
            Undecided::NotKnown => Undecided::NotKnown,
        }
    }
}
