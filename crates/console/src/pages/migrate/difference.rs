//! What differs between two versions of a definition: both as pictures, and each changed field in a table.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use maud::{Markup, html};
use ticketrail_client::saga::{Definition, DefinitionInfo};
use ticketrail_client::{Error, Reason};

use crate::graph::{self, Tile};
use crate::look::Look;
use crate::ui::{self, chip};

/// How many versions are read at one time.
const AT_ONCE: usize = 16;

/// Compares each of `versions` with the target. Returns those that it shows: one whose last saga has just left is no longer stored.
pub(super) async fn read(
    look: &Look,
    versions: &BTreeSet<u32>,
    target: &DefinitionInfo,
) -> Result<(Markup, BTreeSet<u32>), Error> {
    let (admin, name) = (look.client.admin(), target.definition.name());
    let calls: Vec<_> = versions.iter().map(|version| admin.saga_definition_version(name, *version)).collect();
    let mut found = Vec::new();
    for read in futures::stream::iter(calls).buffered(AT_ONCE).collect::<Vec<_>>().await {
        match read {
            Err(error) if error.reason() == Some(&Reason::SagaDefinitionNotFound) => {}
            read => found.push(read?),
        }
    }
    let new = Version::of(target.version, &target.definition);
    let all = html! { @for old in &found { (shown(&Version::of(old.version, &old.definition), &new)) } };
    Ok((all, found.iter().map(|old| old.version).collect()))
}

/// Fields by the names that they have in a saga's file. An empty value is not set.
type Fields = Vec<(&'static str, String)>;

/// A version, ready to be compared.
struct Version {
    number: u32,
    plan: Vec<graph::Plan>,
    /// Inner steps follow their `each`.
    steps: Vec<(String, Fields)>,
    settings: Fields,
}

/// A duration of the API, in full: `1h 30m`.
macro_rules! time {
    ($field:expr) => {
        $field
            .and_then(|time| Duration::try_from(time).ok())
            .map(humantime::format_duration)
            .map_or_else(String::new, |time| time.to_string())
    };
}

fn flag(is_set: bool) -> String {
    if is_set { "yes" } else { "" }.to_owned()
}

impl Version {
    fn of(number: u32, definition: &Definition) -> Self {
        let wire = definition.clone().into_proto();
        let mut steps = Vec::new();
        for (place, outer) in wire.steps.iter().enumerate() {
            // Without a list, a step comes after the one above it. The order of a list means nothing.
            let above = || wire.steps[..place].last().map(|above| above.name.clone()).into_iter().collect();
            let mut after: Vec<String> = outer.after.clone().map_or_else(above, |after| after.steps);
            after.sort();
            // The order of inner steps shows in `steps` of their `each`.
            let inner = outer.steps.iter().map(|inner| (inner, String::new()));
            for (step, after) in [(outer, after.join(", "))].into_iter().chain(inner) {
                let retry = step.retry.unwrap_or_default();
                let fields = vec![
                    ("after", after),
                    ("queue", step.queue.clone()),
                    ("undo", step.undo.clone()),
                    ("signal", flag(step.signal)),
                    ("pivot", flag(step.pivot)),
                    ("optional", flag(step.optional)),
                    ("when", step.when.clone()),
                    ("each", step.each.clone()),
                    ("steps", step.steps.iter().map(|inner| inner.name.as_str()).collect::<Vec<_>>().join(", ")),
                    ("key", step.key.clone()),
                    ("wait", time!(step.wait)),
                    ("wait_until", step.wait_until.clone()),
                    ("window", time!(step.window)),
                    ("done_on", step.done_on.clone()),
                    ("fail_on", step.fail_on.clone()),
                    ("status", step.status.clone()),
                    ("publish", step.publish.clone()),
                    ("retry.max_attempts", retry.max_attempts.map(|most| most.to_string()).unwrap_or_default()),
                    ("retry.backoff_base", time!(retry.backoff_base)),
                    ("retry.backoff_cap", time!(retry.backoff_cap)),
                ];
                steps.push((step.name.clone(), fields));
            }
        }
        let (cancelled, review) = (wire.cancelled.unwrap_or_default(), wire.review.unwrap_or_default());
        let events = wire.events.unwrap_or_default();
        let settings = vec![
            ("deadline", time!(wire.deadline)),
            ("retention", time!(wire.retention)),
            ("search", wire.search.join(", ")),
            ("cancelled.status", cancelled.status),
            ("cancelled.publish", cancelled.publish),
            ("review.status", review.status),
            ("review.owner", review.owner),
            ("review.queue", review.queue),
            ("review.after", time!(review.after)),
            ("events.queue", events.queue),
            ("events.start", events.start),
            ("events.cancel", events.cancel),
        ];
        Self { number, plan: graph::plan(definition.clone()), steps, settings }
    }

    fn step(&self, name: &str) -> Option<&Fields> {
        self.steps.iter().find(|(known, _)| known == name).map(|(_, fields)| fields)
    }

    /// Its outer steps, each with what happens to it. An `each` changes with its inner steps.
    fn tiles(&self, changes: &[Change<'_>]) -> Vec<Tile> {
        let of = |name: &str| changes.iter().find(|change| change.step == Some(name));
        let tile = |step: &graph::Plan| {
            let (kind, more) = match of(&step.name) {
                Some(Change { kind: Kind::Changed, fields, .. }) => {
                    (Kind::Changed, fields.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", "))
                }
                Some(change) => (change.kind, String::new()),
                None if step.inner.iter().any(|inner| of(&inner.name).is_some()) => (Kind::Changed, "steps".to_owned()),
                None => (Kind::Unchanged, String::new()),
            };
            let ((word, sign, _), joint) = (kind.look(), if more.is_empty() { "" } else { ": " });
            Tile { name: step.name.clone(), class: word, sign, state: word, joint, more, link: None }
        };
        self.plan.iter().map(tile).collect()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Added,
    Removed,
    Changed,
    Unchanged,
}

impl Kind {
    /// Its word, its sign, and the colour of its chip.
    fn look(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Kind::Added => ("added", "+", "good"),
            Kind::Removed => ("removed", "−", "bad"),
            Kind::Changed => ("changed", "≠", "warn"),
            Kind::Unchanged => ("unchanged", "=", ""),
        }
    }
}

/// What differs in a step, or in the settings of the whole saga.
#[derive(Debug, PartialEq, Eq)]
struct Change<'a> {
    step: Option<&'a str>,
    kind: Kind,
    /// Name, old value and new value.
    fields: Vec<(&'static str, &'a str, &'a str)>,
}

impl<'a> Change<'a> {
    fn of(step: Option<&'a str>, old: Option<&'a Fields>, new: Option<&'a Fields>) -> Option<Self> {
        let value = |fields: Option<&'a Fields>, place: usize| fields.map_or("", |fields| fields[place].1.as_str());
        let all =
            old.or(new)?.iter().enumerate().map(|(place, (name, _))| (*name, value(old, place), value(new, place)));
        let fields: Vec<_> = all.filter(|(_, old, new)| old != new).collect();
        let kind = match (old, new) {
            (None, _) => Kind::Added,
            (_, None) => Kind::Removed,
            (Some(_), Some(_)) if fields.is_empty() => return None,
            (Some(_), Some(_)) => Kind::Changed,
        };
        Some(Self { step, kind, fields })
    }
}

/// Steps are matched by name, as a migration does it.
fn changes<'a>(old: &'a Version, new: &'a Version) -> Vec<Change<'a>> {
    let removed = old.steps.iter().filter(|(name, _)| new.step(name).is_none());
    let steps = removed.chain(&new.steps).map(|(name, _)| Change::of(Some(name), old.step(name), new.step(name)));
    steps.chain([Change::of(None, Some(&old.settings), Some(&new.settings))]).flatten().collect()
}

fn shown(old: &Version, new: &Version) -> Markup {
    let changes = changes(old, new);
    let sides = [old, new].map(|version| (version, version.tiles(&changes)));
    html! {
        section {
            h2 { "From version " (old.number) " to version " (new.number) }
            div.versions.columns[sides.iter().all(|(version, tiles)| graph::is_narrow(tiles, &version.plan))] {
                @for (version, tiles) in &sides {
                    div {
                        h3 { "Version " (version.number) }
                        (graph::shown(&format!("Diagram of version {}", version.number), tiles, &version.plan))
                    }
                }
            }
            @if changes.is_empty() { p.none { "Both have the same steps and settings." } }
            @else { (table(old.number, new.number, &changes)) }
        }
    }
}

fn table(old: u32, new: u32, changes: &[Change<'_>]) -> Markup {
    let head = html! {
        th scope="col" { "Step" }
        th scope="col" { "Field" }
        th scope="col" { "Version " (old) }
        th scope="col" { "Version " (new) }
    };
    let value = |value: &str| html! { td { @if value.is_empty() { span.none { "–" } } @else { code { (value) } } } };
    let rows = html! {
        @for Change { step, kind, fields } in changes {
            @let (word, _, colour) = kind.look();
            @let name = html! {
                th scope="row" rowspan=(fields.len().max(1)) {
                    @match step { Some(step) => strong { (step) }, None => "The whole saga" } " " (chip(colour, word))
                }
            };
            @if fields.is_empty() { tr { (name) td colspan="3" {} } }
            @for (place, (field, old, new)) in fields.iter().enumerate() {
                tr { @if place == 0 { (name) } td { (field) } (value(old)) (value(new)) }
            }
        }
    };
    ui::table(&format!("What differs between version {old} and version {new}"), &head, &rows)
}

#[cfg(test)]
mod tests {
    use ticketrail_client::saga::Step;

    use super::*;

    fn version(number: u32, steps: impl IntoIterator<Item = Step>) -> Version {
        Version::of(number, &steps.into_iter().fold(Definition::new("order"), Definition::step))
    }

    #[test]
    fn steps_are_matched_by_name_and_each_changed_field_is_named() {
        let old = version(1, [Step::queue("pay", "cards"), Step::queue("fax", "faxes"), Step::signal("accept")]);
        let pay = Step::queue("pay", "cards").undo("refunds").window(Duration::from_secs(3_601));
        let new = version(2, [pay, Step::signal("accept"), Step::instant("confirm")]);
        let change = |step, kind, fields: &[_]| Change { step: Some(step), kind, fields: fields.to_vec() };
        let expected = [
            change("fax", Kind::Removed, &[("after", "pay", ""), ("queue", "faxes", "")]),
            change("pay", Kind::Changed, &[("undo", "", "refunds"), ("window", "", "1h 1s")]),
            change("accept", Kind::Changed, &[("after", "fax", "pay")]),
            change("confirm", Kind::Added, &[("after", "", "accept")]),
        ];
        assert_eq!(changes(&old, &new), expected);
    }

    #[test]
    fn another_spelling_of_the_same_order_is_no_change() {
        let [a, b, c] = ["a", "b", "c"].map(Step::signal);
        let old = version(1, [a.clone(), b.clone(), c.clone().after(["a", "b"])]);
        let new = version(2, [a.after([]), b.after(["a"]), c.after(["b", "a"])]);
        assert_eq!(changes(&old, &new), []);
    }

    #[test]
    fn an_each_is_drawn_as_changed_with_its_inner_steps() {
        let lines = |inner: Step| [Step::each("lines", "input.lines").step(inner)];
        let reserve = Step::queue("reserve", "stock");
        let page =
            shown(&version(1, lines(reserve.clone())), &version(2, lines(reserve.undo("release")))).into_string();
        assert_eq!(page.matches("lines: changed: steps").count(), 2, "{page}");
        assert!(page.contains("<strong>reserve</strong>") && page.contains("<code>release</code>"), "{page}");
    }

    #[test]
    fn a_change_of_the_whole_saga_is_shown_too() {
        let order = Definition::new("order").step(Step::signal("accept"));
        let (old, new) = (Version::of(1, &order), Version::of(2, &order.search("input.customer")));
        let fields = vec![("search", "", "input.customer")];
        assert_eq!(changes(&old, &new), [Change { step: None, kind: Kind::Changed, fields }]);
    }
}
