//! The steps of a saga as a picture, from top to bottom. Steps beside each other are done at the same time.

use std::time::SystemTime;

use maud::{Markup, html};
use ticketrail_client::saga::{Definition, StepState, StepStatus};

use crate::text::{cut, short};

/// The width that a page has on a screen of 1,280 pixels, less a scroll bar.
const ROOM: usize = 996;
/// The widest box, and the narrowest, of which eight fit into that room. A picture with more in a line scrolls.
const WIDEST: usize = 226;
const NARROWEST: usize = 117;
/// The space around a box.
const BESIDE: usize = 8;
const BELOW: usize = 30;

/// What the page needs of a step's definition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) name: String,
    /// The queue of its message, and that of its undo; empty: none.
    pub(crate) queue: String,
    pub(crate) undo: String,
    after: Vec<String>,
    is_pivot: bool,
    pub(crate) is_optional: bool,
    /// Its condition; empty: none.
    pub(crate) when: String,
    /// The path of its list, and the steps of each item.
    pub(crate) each: String,
    pub(crate) inner: Vec<Plan>,
}

/// The steps of a definition.
pub(crate) fn plan(definition: Definition) -> Vec<Plan> {
    let mut plan: Vec<Plan> = Vec::new();
    for step in definition.into_proto().steps {
        let above = plan.last().map(|last| last.name.clone());
        let inner = step.steps.into_iter().map(|step| Plan {
            name: step.name,
            queue: step.queue,
            undo: step.undo,
            is_optional: step.optional,
            when: step.when,
            ..Plan::default()
        });
        plan.push(Plan {
            // Without a list, a step comes after the one above it.
            after: step.after.map_or_else(|| above.into_iter().collect(), |after| after.steps),
            name: step.name,
            queue: step.queue,
            undo: step.undo,
            is_pivot: step.pivot,
            is_optional: step.optional,
            when: step.when,
            each: step.each,
            inner: inner.collect(),
        });
    }
    plan
}

/// The definition of a step, also of one of an item, such as `reserve[3]`.
pub(crate) fn plan_of<'p>(plan: &'p [Plan], step: &str) -> Option<&'p Plan> {
    let name = step.split_once('[').map_or(step, |(name, _)| name);
    plan.iter().chain(plan.iter().flat_map(|outer| &outer.inner)).find(|known| known.name == name)
}

/// The state of a step in backoff.
const WILL_RETRY: &str = "will retry";

/// What the picture shows of a step.
pub(crate) struct Drawn<'a> {
    pub(crate) step: &'a StepStatus,
    /// Whether what is open of it is its undo.
    pub(crate) is_undo: bool,
}

impl<'a> From<&'a StepStatus> for Drawn<'a> {
    fn from(step: &'a StepStatus) -> Self {
        Self { step, is_undo: false }
    }
}

impl Drawn<'_> {
    /// Its state in a word or two.
    pub(crate) fn words(&self) -> &'static str {
        let (state, is_live) = (self.step.state, self.step.state == StepState::Live);
        match () {
            () if self.step.waits_for_undo => "awaits undo",
            () if state == StepState::Stuck && self.is_undo => "undo stuck",
            () if is_live && self.step.held_by.is_some() => "held back",
            () if is_live && self.step.no_worker => "no worker",
            () if is_live && self.step.lease.is_none() && self.step.next_attempt_at.is_some() => WILL_RETRY,
            () => words(state),
        }
    }

    /// Its box. An open step leads to its details.
    pub(crate) fn tile(&self, now: SystemTime) -> Tile {
        let (step, state) = (self.step, self.words());
        let is_open = matches!(step.state, StepState::Live | StepState::Undoing | StepState::Stuck);
        let time = step.since.map(|at| short(now.duration_since(at).unwrap_or_default()));
        let more = match (&step.items, time) {
            (Some(items), _) if items.undone > 0 => format!("{}/{} undone", items.undone, items.count),
            (Some(items), _) => format!("{}/{} items", items.done, items.count),
            (None, _) if state == WILL_RETRY => {
                let left = step.next_attempt_at.and_then(|at| at.duration_since(now).ok());
                format!("in {}", short(left.unwrap_or_default()))
            }
            (None, Some(time)) if is_open => format!("for {time}"),
            (None, Some(time)) => format!("{time} ago"),
            (None, None) => String::new(),
        };
        Tile {
            name: step.name.clone(),
            class: class(step.state),
            sign: sign(step.state),
            state,
            joint: if self.step.items.is_some() { ", " } else { " " },
            more,
            link: is_open.then(|| crate::pages::saga::anchor(step)),
        }
    }
}

/// The box of a step in a picture.
pub(crate) struct Tile {
    pub(crate) name: String,
    /// Its colour.
    pub(crate) class: &'static str,
    pub(crate) sign: &'static str,
    /// A word or two, and more about them. `joint` stands between both if they share a line.
    pub(crate) state: &'static str,
    pub(crate) joint: &'static str,
    pub(crate) more: String,
    pub(crate) link: Option<String>,
}

/// A step with its place: line and column.
struct Placed<'a> {
    tile: &'a Tile,
    plan: Option<&'a Plan>,
    line: usize,
    column: usize,
}

fn placed<'a>(steps: &'a [Tile], plan: &'a [Plan]) -> Vec<Placed<'a>> {
    let mut all: Vec<Placed<'a>> = Vec::new();
    // A step stands below all those that it comes after. They are defined before it, or found in a later round.
    let mut lines = vec![0_usize; steps.len()];
    for _ in 0..steps.len() {
        for (place, tile) in steps.iter().enumerate() {
            let above = |name: &String| steps.iter().position(|other| other.name == *name).map(|at| lines[at] + 1);
            let line = match plan_of(plan, &tile.name) {
                Some(known) => known.after.iter().filter_map(above).max().unwrap_or(0),
                None => place,
            };
            lines[place] = line.min(steps.len());
        }
    }
    for (tile, line) in steps.iter().zip(lines) {
        let column = all.iter().filter(|other| other.line == line).count();
        all.push(Placed { tile, plan: plan_of(plan, &tile.name), line, column });
    }
    all
}

fn columns(all: &[Placed<'_>]) -> usize {
    all.iter().map(|one| one.column + 1).max().unwrap_or(1)
}

/// Whether the picture leaves room for something beside it.
pub(crate) fn is_narrow(steps: &[Tile], plan: &[Plan]) -> bool {
    columns(&placed(steps, plan)) <= 2
}

/// The size of each box. One that is not of full width has its time in a line of its own.
#[derive(Clone, Copy)]
struct Size {
    width: usize,
    height: usize,
}

impl Size {
    fn of(columns: usize) -> Self {
        let width = ((ROOM - 4 + BESIDE) / columns).saturating_sub(BESIDE).clamp(NARROWEST, WIDEST);
        Self { width, height: if width == WIDEST { 56 } else { 70 } }
    }
}

/// The picture, with the list that stands in for a wide one on a narrow screen. `label` names it for a screen reader.
pub(crate) fn shown(label: &str, steps: &[Tile], plan: &[Plan]) -> Markup {
    html! {
        div.graph tabindex="0" role="region" aria-label=(label) { (picture(steps, plan)) }
        @if !is_narrow(steps, plan) { (stages(steps, plan)) }
    }
}

fn picture(steps: &[Tile], plan: &[Plan]) -> Markup {
    let all = placed(steps, plan);
    let (columns, lines) = (columns(&all), all.iter().map(|one| one.line + 1).max().unwrap_or(0));
    let size = Size::of(columns);
    let width = columns * (size.width + BESIDE) - BESIDE + 4;
    // Below a box is room for its mark.
    let height = (lines * (size.height + BELOW)).saturating_sub(BELOW) + 18;
    // The first column stays in sight on a narrow screen.
    let corner = |one: &Placed<'_>| (2 + one.column * (size.width + BESIDE), 2 + one.line * (size.height + BELOW));
    let edges = all.iter().flat_map(|to| {
        let before = all.iter().filter(|from| to.plan.is_some_and(|plan| plan.after.contains(&from.tile.name)));
        before.map(|from| (corner(from), corner(to), from.tile.class)).collect::<Vec<_>>()
    });
    html! {
        svg .narrow[columns <= 2]
            viewBox=(format!("0 0 {width} {height}"))
            width=(width)
            height=(height)
            role="list"
        {
            @for ((from_x, from_y), (to_x, to_y), class) in edges {
                @let (x, y, to_x) = (from_x + size.width / 2, from_y + size.height, to_x + size.width / 2);
                @let middle = (y + to_y) / 2;
                path.edge.(class) d=(format!("M{x} {y}C{x} {middle} {to_x} {middle} {to_x} {to_y}")) {}
            }
            @for one in &all { (boxed(one, corner(one), size)) }
        }
    }
}

/// The same as a list that wraps, for a screen that is too narrow for the picture. Each line of the picture is a stage.
fn stages(steps: &[Tile], plan: &[Plan]) -> Markup {
    let all = placed(steps, plan);
    html! {
        ol.stages {
            @for line in 0..all.iter().map(|one| one.line + 1).max().unwrap_or(0) {
                li {
                    @for Placed { tile, plan, .. } in all.iter().filter(|one| one.line == line) {
                        div.tile.(tile.class) {
                            strong { (tile.name) }
                            span { (tile.sign) " " (tile.state) @if let Some(mark) = mark(*plan) { ", " (mark) } }
                        }
                    }
                }
            }
        }
    }
}

/// What is special about a step, in a word.
fn mark(plan: Option<&Plan>) -> Option<&'static str> {
    match plan {
        Some(plan) if plan.is_pivot => Some("no return"),
        Some(plan) if plan.is_optional => Some("optional"),
        Some(plan) if !plan.when.is_empty() => Some("if"),
        Some(_) | None => None,
    }
}

fn boxed(one: &Placed<'_>, (x, y): (usize, usize), Size { width, height }: Size) -> Markup {
    let (Tile { name, class, sign, state, joint, more, link }, plan) = (one.tile, one.plan);
    let text = format!("{state}{joint}{more}");
    let inside = html! {
        rect x=(x) y=(y) width=(width) height=(height) rx="8" {}
        @if width == WIDEST {
            circle cx=(x + 24) cy=(y + height / 2) r="11" {}
            text.sign x=(x + 24) y=(y + height / 2 + 5) text-anchor="middle" { (sign) }
            text.name x=(x + 45) y=(y + 24) { (cut(name, 20)) }
            text.state x=(x + 45) y=(y + 42) { (cut(&text, 25)) }
        } @else {
            text.name x=(x + 7) y=(y + 20) { (cut(name, (width - 20) / 8)) }
            circle cx=(x + 15) cy=(y + 36) r="8" {}
            text.sign x=(x + 15) y=(y + 40) text-anchor="middle" { (sign) }
            text.state x=(x + 28) y=(y + 40) { (state) }
            text.state x=(x + 7) y=(y + 60) { (cut(more, (width - 14) / 6)) }
        }
        @if let Some(mark) = mark(plan) {
            text.mark x=(x + width - 4) y=(y + height + 13) text-anchor="end" { (mark) }
        }
        title {
            (name) ": " (text)
            @if let Some(plan) = plan.filter(|plan| !plan.when.is_empty()) { "; runs when " (plan.when) }
        }
    };
    html! {
        g.step.(class).small[width < WIDEST].pivot[plan.is_some_and(|plan| plan.is_pivot)] role="listitem" {
            @if let Some(link) = link {
                a href=(link) { (inside) }
            } @else { (inside) }
        }
    }
}

fn class(state: StepState) -> &'static str {
    match state {
        StepState::Pending | StepState::Other => "pending",
        StepState::Live => "live",
        StepState::Done => "done",
        StepState::Failed | StepState::GivenUp => "failed",
        StepState::Unknown => "unknown",
        StepState::Undoing => "undoing",
        StepState::Undone => "undone",
        StepState::Stuck => "stuck",
        StepState::Skipped | StepState::Cancelled => "skipped",
    }
}

fn words(state: StepState) -> &'static str {
    match state {
        StepState::Pending => "not reached",
        StepState::Live => "waits",
        StepState::Done => "done",
        StepState::Failed => "failed",
        StepState::Unknown => "no answer",
        StepState::Undoing => "being undone",
        StepState::Undone => "undone",
        StepState::Stuck => "stuck",
        StepState::GivenUp => "given up",
        StepState::Skipped => "skipped",
        StepState::Cancelled => "cancelled",
        StepState::Other => "unknown",
    }
}

/// A sign beside the colour, for people who see no difference between colours.
fn sign(state: StepState) -> &'static str {
    match state {
        StepState::Pending | StepState::Other => "",
        StepState::Live => "…",
        StepState::Done => "✓",
        StepState::Failed | StepState::GivenUp => "×",
        StepState::Unknown => "?",
        StepState::Undoing | StepState::Undone => "↶",
        StepState::Stuck => "!",
        StepState::Skipped | StepState::Cancelled => "–",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ticketrail_client::saga::Step;

    use super::*;
    use crate::pages::tests::step;

    fn drawn(step: &StepStatus) -> Tile {
        Drawn { step, is_undo: false }.tile(SystemTime::UNIX_EPOCH + Duration::from_secs(250))
    }

    #[test]
    fn steps_stand_below_those_that_they_come_after() {
        let definition = Definition::new("order")
            .step(Step::queue("stock", "q"))
            .step(Step::queue("fraud", "q").after([]))
            .step(Step::queue("pay", "q").after(["stock", "fraud"]))
            .step(Step::instant("confirm").pivot());
        let steps = ["stock", "fraud", "pay", "confirm"].map(|name| step(name, StepState::Pending));
        let (steps, plan) = (steps.each_ref().map(drawn), plan(definition));
        let places: Vec<_> = placed(&steps, &plan).iter().map(|one| (one.line, one.column)).collect();
        assert_eq!(places, [(0, 0), (0, 1), (1, 0), (2, 0)]);
        let picture = picture(&steps, &plan).into_string();
        assert_eq!(picture.matches("class=\"edge").count(), 3);
        assert!(picture.contains("no return"));
    }

    #[test]
    fn a_step_says_its_state_and_since_when() {
        let mut live = step("<pay>", StepState::Live);
        live.since = Some(SystemTime::UNIX_EPOCH);
        let picture = picture(&[drawn(&live)], &[]).into_string();
        assert!(picture.contains("waits for 4m 10s") && picture.contains("&lt;pay&gt;"), "{picture}");
    }
}
