//! The metrics, with their types and labels: `ticketrail_queue_bytes = gauge {namespace} {queue}`.
//!
//! A server leaves out a metric that has no value, so what it serves is joined with the reference page, which the tests of the
//! server and of `rail` generate from the code. An old name that the page hides counts if it is served.

use crate::facts::Facts;
use crate::regex;

/// The reference page, from the root of the source.
pub(crate) const PAGE: &str = "docs/reference/metrics.md";

/// The metrics on the reference `page`, and those in the text that a server has `served`.
pub(crate) fn facts(page: &str, served: &str) -> Facts {
    let mut facts = Facts::default();
    for listed in regex(r"(?m)^- `(\w+)(?:\{([^}]*)\})?`,\s+(\w+):").captures_iter(page) {
        facts.add_words(&listed[1], &listed[3]);
        for label in listed.get(2).into_iter().flat_map(|labels| labels.as_str().split(',')) {
            facts.add_words(&listed[1], &format!("{{{}}}", label.trim()));
        }
    }
    let (label, mut family) = (regex(r#"[{,](\w+)=""#), "");
    for line in served.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            family = name;
            facts.add_words(name, kind);
        } else if !line.starts_with('#') {
            label.captures_iter(line).for_each(|label| facts.add_words(family, &format!("{{{}}}", &label[1])));
        }
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::told;

    const LISTED: &str = "- `depth{namespace, queue}`, gauge: Messages.\n- `sent_total`, counter: Sends.\n";

    #[test]
    fn a_lost_name_type_or_label_is_named() {
        let breaches = |from, to| told(&facts(LISTED, "").words_missing_in(&facts(&LISTED.replace(from, to), "")));
        assert_eq!(breaches("sent_total", "sends_total"), ["`sent_total` is gone; it was `counter`"]);
        assert_eq!(breaches("counter", "gauge"), ["`sent_total` was `counter`, but is `gauge`"]);
        assert_eq!(breaches(", queue", ""), ["`depth` was `gauge {namespace} {queue}`, but is `gauge {namespace}`"]);
        assert_eq!(breaches("queue", "queue, state"), [""; 0]);
    }

    #[test]
    fn a_metric_that_is_only_served_counts() {
        let served = "# HELP depth Old.\n# TYPE depth gauge\ndepth{namespace=\"a\",queue=\"b\"} 1\n";
        assert_eq!(facts("- `sent_total`, counter: Sends.\n", served), facts(LISTED, ""));
    }
}
