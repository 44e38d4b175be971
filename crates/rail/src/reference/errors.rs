//! docs/reference/errors.md: every reason of an error, its codes, and what to do. What to do is what `rail` says.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use ticketrail_client::{Code, Error, Reason, Refusal};
use ticketrail_pages::{check, table};
use ticketrail_proto::{connect, reason};

use crate::exit::Failure;

/// The delay that a refusal has in this test, and how the page speaks of any delay.
const DELAY: (Duration, &str, &str) = (Duration::from_secs(1), "try again in 1s", "wait as long as the error says");

/// How `rail` fails if a server answers with `reason` and `code`.
fn failure(reason: &str, code: Code) -> Failure {
    let (last, waited, known) = (String::new(), Duration::ZERO, Reason::parse(reason));
    assert!(!matches!(known, Reason::Other(_)), "expected ticketrail-client to know {reason}");
    if code == Code::Unavailable {
        return Error::Unavailable { last, waited, reason: Some(known) }.into();
    }
    if [Reason::UnknownOutcome, Reason::Broken].contains(&known) {
        return Error::Unknown { last, waited }.into();
    }
    // The message of a lost lease is still there.
    let metadata = BTreeMap::from([("receive_count".to_owned(), "2".to_owned())]);
    let retry_after = (code == Code::ResourceExhausted).then_some(DELAY.0);
    Error::Refused(Refusal { code, reason: known, text: String::new(), metadata, retry_after }).into()
}

/// `text` as a sentence.
fn sentence(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().into_iter().flat_map(char::to_uppercase);
    first.chain(chars).chain(['.']).collect()
}

#[test]
fn the_reference_lists_the_errors() {
    let mut codes: BTreeMap<i32, Vec<[String; 3]>> = BTreeMap::new();
    for reason in reason::ALL {
        for code in reason.codes {
            let next = match reason.name {
                // The SDK takes it for an address that cannot be reached, so `rail` never reports it.
                reason::WRONG_CLUSTER => {
                    Some("send the call to an address that you were given, not to a hinted one".to_owned())
                }
                name => failure(name, *code).next,
            };
            let next = next.unwrap_or_else(|| "fix the field that the error names".to_owned());
            let next = sentence(&next.replace(DELAY.1, DELAY.2));
            let row = [format!("`{}`", reason.name), reason.meaning.trim().to_owned(), next];
            codes.entry(*code as i32).or_default().push(row);
        }
    }
    let mut text = String::new();
    for (number, rows) in codes {
        let code = Code::from_i32(number);
        let (name, http) = connect::code(code);
        let exit = failure(reason::INVALID, code).exit.code();
        let _ = write!(text, "## {}\n\nHTTP status {http}, exit code {exit} of `rail`.\n\n", name.to_uppercase());
        text += &table(["Reason", "What it means", "What to do"], rows);
        text.push('\n');
    }
    check("errors.md", "reasons", &text);
}
