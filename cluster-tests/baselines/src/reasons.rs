//! The reasons of errors, with their codes: `QUEUE_FULL = RESOURCE_EXHAUSTED`. And how each code shows over HTTP and on the
//! command line: `code NOT_FOUND = exit:4 http:404`. They come from the reference page, which a test generates from the code.

use crate::facts::Facts;
use crate::regex;

/// The reference page, from the root of the source.
pub(crate) const PAGE: &str = "docs/reference/errors.md";

pub(crate) fn facts(page: &str) -> Facts {
    let (shown, reason) = (regex(r"^HTTP status (\d+), exit code (\d+)"), regex(r"^\| `([A-Z_]+)` \|"));
    let (mut facts, mut code) = (Facts::default(), "");
    for line in page.lines().skip_while(|line| *line != "<!-- generated: reasons -->") {
        if let Some(heading) = line.strip_prefix("## ") {
            code = heading;
        } else if let Some(shown) = shown.captures(line) {
            facts.add_words(format!("code {code}"), &format!("http:{} exit:{}", &shown[1], &shown[2]));
        } else if let Some(reason) = reason.captures(line) {
            facts.add_words(&reason[1], code);
        }
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::told;

    #[test]
    fn a_lost_reason_and_another_code_are_named() {
        let page =
            "<!-- generated: reasons -->\n## ABORTED\nHTTP status 409, exit code 5 of `rail`.\n| `FENCED` | a | b |\n";
        let breaches = |from, to| told(&facts(page).words_missing_in(&facts(&page.replace(from, to))));
        assert_eq!(breaches("FENCED", "DEPOSED"), ["`FENCED` is gone; it was `ABORTED`"]);
        assert_eq!(breaches("ABORTED", "INTERNAL")[0], "`FENCED` was `ABORTED`, but is `INTERNAL`");
        assert_eq!(breaches("code 5", "code 1"), ["`code ABORTED` was `exit:5 http:409`, but is `exit:1 http:409`"]);
        assert_eq!(breaches("| b |", "| b |\n| `NEW` | c | d |"), [""; 0]);
    }
}
