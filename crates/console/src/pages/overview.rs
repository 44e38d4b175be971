//! The first page: what needs a person in any namespace, then the queues of one.

mod archive;
mod hidden;
mod namespaces;
mod schedules;
mod steps;
mod survey;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::command_line::in_namespace;
use ticketrail_client::saga::{SagaCounts, SagaInfo, SagaPage, StepState};
use ticketrail_client::{
    ArchiveReport, BreakerState, Cause, ClusterMember, DependencyInfo, Error, Pause, Redrive, RedriveState,
    ScheduleInfo,
};

pub(crate) use self::survey::Survey;
use crate::look::Look;
use crate::page::{Page, Tab, dead_letter_queues};
use crate::problem::Problem;
use crate::pulse::{QueueRow, Reading};
use crate::text::{ago, clip, count, number, rate, short, since, size, when, why};
use crate::ui;

/// How many queues the page shows, the fullest ones.
const QUEUES: usize = 20;
/// How many things of one kind are listed one by one.
const EACH: usize = 4;
/// A queue without a goal of its own is mentioned once its oldest message has waited for this long: a coffee is cold by then.
const LONG: Duration = Duration::from_secs(900);

/// The page has no choices.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Asked {}

/// All that can need a person. What could not be read is an error of its own, and hides nothing else.
struct Seen {
    reading: Arc<Reading>,
    stuck: Result<SagaPage, Error>,
    failing: Result<Vec<SagaInfo>, Error>,
    definitions: Result<Vec<SagaCounts>, Error>,
    dependencies: Result<Vec<DependencyInfo>, Error>,
    schedules: Result<Vec<ScheduleInfo>, Error>,
    /// The targets of those schedules that do not exist.
    missing: Result<schedules::Missing, Error>,
    redrives: Result<Vec<Redrive>, Error>,
    /// What an archiver has reported, if one has.
    archive: Result<Option<ArchiveReport>, Error>,
    /// The causes of the largest dead-letter queues.
    causes: Vec<(String, u64, Result<Vec<Cause>, Error>)>,
    /// What is known of the other namespaces.
    checked: survey::Checked,
}

impl Seen {
    /// Nothing but the queues and the cluster.
    fn new(reading: Arc<Reading>) -> Self {
        Self {
            reading,
            stuck: Ok(SagaPage::default()),
            failing: Ok(Vec::new()),
            definitions: Ok(Vec::new()),
            dependencies: Ok(Vec::new()),
            schedules: Ok(Vec::new()),
            missing: Ok(schedules::Missing::new()),
            redrives: Ok(Vec::new()),
            archive: Ok(None),
            causes: Vec::new(),
            checked: survey::Checked::new(),
        }
    }

    /// Enough to tell whether a namespace is in trouble, without the examples and the causes.
    async fn of_lists(look: &Look, reading: Arc<Reading>) -> Self {
        let (client, admin) = (&look.client, look.client.admin());
        let (definitions, dependencies, schedules) =
            futures::join!(admin.saga_counts(), client.dependencies(), client.schedules());
        let seen = Self { definitions, dependencies, schedules, ..Self::new(reading) };
        Self { missing: schedules::missing(look, &seen).await, ..seen }
    }

    /// Why one of those lists could not be read.
    fn list_error(&self) -> Option<&Error> {
        let errors = [
            self.definitions.as_ref().err(),
            self.dependencies.as_ref().err(),
            self.schedules.as_ref().err(),
            self.missing.as_ref().err(),
        ];
        errors.into_iter().flatten().next()
    }
}

/// Shows the page.
pub(crate) async fn show(look: Look, _: Asked) -> Result<Page, Problem> {
    let reading = look.reading().await;
    if reading.cluster.as_ref().is_ok_and(|cluster| !cluster.sealed_raft_groups.is_empty()) {
        return Ok(Page { title: "Overview".to_owned(), tab: Tab::Overview, live: sealed(&look), ..Page::default() });
    }
    // Without it, there is no leader, and all else would wait in vain.
    look.queues(&reading).await?;
    let mut dead: Vec<_> = dead_letter_queues(&look, &reading).map(|(queue, dead)| (queue.to_owned(), dead)).collect();
    dead.sort_by_key(|(_, dead)| std::cmp::Reverse(*dead));
    dead.truncate(EACH);
    let client = &look.client;
    let causes = dead.into_iter().map(async |(queue, dead)| {
        let causes = client.dead_letters(&queue).causes().await;
        (queue, dead, causes)
    });
    let admin = client.admin();
    let others = async {
        match reading.has_others(&look.namespace) {
            true => look.survey().lock().await.read(&look, &reading).await,
            false => survey::Checked::new(),
        }
    };
    let (mut stuck, lists, checked, redrives, archive, causes) = futures::join!(
        client.sagas().stuck().page_size(EACH as u32).into_future(),
        Seen::of_lists(&look, Arc::clone(&reading)),
        others,
        client.redrives(),
        admin.archive(),
        futures::future::join_all(causes),
    );
    if let Ok(page) = &mut stuck {
        super::saga::add_details(&look, page.sagas.iter_mut().collect()).await;
    }
    let failing = match lists.definitions.iter().flatten().any(|info| info.failing > 0) {
        true => client.sagas().failing().page_size(EACH as u32).await.map(|page| page.sagas),
        false => Ok(Vec::new()),
    };
    let seen = Seen { stuck, failing, redrives, archive, causes, checked, ..lists };
    Ok(Page { title: "Overview".to_owned(), tab: Tab::Overview, live: page(&look, &seen), ..Page::default() })
}

/// The whole page of a sealed cluster, which refuses to read its queues and sagas.
fn sealed(look: &Look) -> Markup {
    html! {
        div.notice.bad role="alert" {
            strong { "This cluster is sealed for a switchover" }
            p { "Use the console of its successor. If it has none yet, promote the standby or cancel the hand-over." }
            (button(&look.url("/cluster", []), "See the cluster"))
        }
    }
}

/// Things of one kind that need a person.
#[derive(Debug, Clone)]
struct Need {
    class: &'static str,
    what: Markup,
    /// The things, one by one.
    each: Vec<Markup>,
    /// How many more there are.
    more: u64,
    help: Markup,
}

impl Need {
    /// Lists the first of `all`.
    fn new<T>(class: &'static str, what: Markup, all: &[T], line: impl Fn(&T) -> Markup, help: Markup) -> Self {
        let each: Vec<_> = all.iter().take(EACH).map(line).collect();
        let more = (all.len() - each.len()) as u64;
        Self { class, what, each, more, help }
    }
}

/// `1 queue is`, `3 queues are`.
fn are(number: usize, one: &str) -> String {
    format!("{} {}", count(number as u64, one), if number == 1 { "is" } else { "are" })
}

/// A link that looks like a button.
fn button(url: &str, text: &str) -> Markup {
    html! {
        a.button href=(url) { (text) }
    }
}

fn page(look: &Look, seen: &Seen) -> Markup {
    let all = seen.reading.queues.as_deref().unwrap_or_default();
    let rows: Vec<&QueueRow> = all.iter().filter(|row| row.namespace == look.namespace).collect();
    let needs = needs(look, seen, &rows);
    // Dead letters stand above.
    let dead: BTreeSet<&str> = dead_letter_queues(look, &seen.reading).map(|(queue, _)| queue).collect();
    let mut fullest: Vec<&QueueRow> = rows.iter().copied().filter(|row| !dead.contains(row.name.as_str())).collect();
    let figures = figures(look, seen, &fullest);
    fullest.sort_by(|one, other| (other.depth(), &one.name).cmp(&(one.depth(), &other.name)));
    fullest.truncate(QUEUES);
    let has_others = seen.reading.has_others(&look.namespace);
    html! {
        section.needs aria-labelledby="needs" {
            h2 #needs {
                @if needs.is_empty() { "Nothing needs attention" } @else {
                    "Needs attention "
                    span.count { (needs.len()) }
                }
            }
            @if needs.is_empty() {
                p.calm {
                    "No saga is stuck, failing or without a worker, no message is late or dead, and every node answers."
                    @if look.person().is_some() { " This covers all that you may view, in any namespace." }
                    @else if has_others { " This covers every namespace." }
                }
            } @else {
                ul {
                    @for need in &needs {
                        li.(need.class) {
                            div {
                                p.what { (need.what) }
                                ul.each {
                                    @for line in &need.each {
                                        li { (line) }
                                    }
                                    @if need.more > 0 {
                                        li { "and " (number(need.more)) " more" }
                                    }
                                }
                            }
                            div.buttons { (need.help) }
                        }
                    }
                }
            }
        }
        @if has_others { section { h2 { "Namespace " (look.namespace) } } }
        (figures)
        @if rows.is_empty() { (first_steps(look)) } @else {
            section {
                h2 {
                    @if rows.len() > QUEUES { "The fullest queues" } @else { "Queues" }
                }
                (ui::queues(look, &fullest, None))
                @if rows.len() > QUEUES {
                    p {
                        a href=(look.url("/queues", [])) { "All " (number(rows.len() as u64)) " queues" }
                    }
                }
            }
        }
    }
}

fn figures(look: &Look, seen: &Seen, rows: &[&QueueRow]) -> Markup {
    let sum = |of: fn(&QueueRow) -> u64| rows.iter().map(|row| of(row)).fold(0, u64::saturating_add);
    let rates: Vec<_> = rows.iter().filter_map(|row| row.rates).collect();
    let each_second = |of: fn(&crate::pulse::Rates) -> f64| match rates.is_empty() {
        true => "–".to_owned(),
        false => rate(rates.iter().map(of).sum()),
    };
    let unfinished = seen.definitions.as_ref().map(|all| all.iter().map(|info| info.unfinished).sum::<u64>());
    html! {
        dl.figures {
            (ui::figure("Ready", &number(sum(|row| row.ready)), ""))
            (ui::figure("With workers", &number(sum(|row| row.leased)), ""))
            (ui::figure("In per second", &each_second(|rates| rates.arrive), ""))
            (ui::figure("Out per second", &each_second(|rates| rates.finish), ""))
            @if let Ok(unfinished) = unfinished { (ui::figure("Sagas in progress", &number(unfinished), "")) }
            @if let Ok(Some(report)) = &seen.archive { (archive::figure(report, look.now)) }
        }
    }
}

/// For a namespace that has nothing yet.
pub(super) fn first_steps(look: &Look) -> Markup {
    html! {
        section.first {
            h2 { "Send the first message" }
            p {
                "This namespace has no queue " @if look.person().is_some() { "that you may view" } @else { "yet" }
                ". A queue is created when the first message is sent to it."
            }
            div.command {
                code { "rail msg send orders 'one table for two'" (in_namespace(&look.namespace)) }
            }
            div.command {
                code { "rail work orders" (in_namespace(&look.namespace)) " --exec 'cat'" }
            }
        }
    }
}

fn needs(look: &Look, seen: &Seen, rows: &[&QueueRow]) -> Vec<Need> {
    let mut needs = cluster(look, seen);
    needs.extend(seen.archive.iter().flatten().filter_map(|report| archive::troubled(report, look.now)));
    needs.extend(breakers(look, seen));
    needs.extend(hidden::breakers(look, seen));
    needs.extend(sagas(look, seen));
    needs.extend(hidden::workers(look, seen));
    needs.extend(steps::without_worker(look, rows));
    needs.extend(steps::failing(look, seen));
    needs.extend(dead_letters(look, seen));
    needs.extend(stuck_groups(look, rows));
    needs.extend(full(look, rows));
    needs.extend(late(look, rows));
    needs.extend(schedules::troubled(look, seen));
    needs.extend(stopped(look, rows));
    needs.extend(namespaces::troubled(look, seen));
    needs.extend(upgrade(look, seen));
    let errors = [
        seen.stuck.as_ref().err(),
        seen.failing.as_ref().err(),
        seen.list_error(),
        seen.redrives.as_ref().err(),
        seen.archive.as_ref().err(),
        seen.reading.cluster.as_ref().err(),
        seen.reading.namespaces_error.as_ref(),
    ];
    needs.extend(unread(errors.into_iter().flatten().next()));
    needs
}

fn unread(error: Option<&Error>) -> Option<Need> {
    let what = html! { "Some of the overview could not be read" };
    Some(Need::new("warn", what, &[error?], |error| html! { (error) }, html! {}))
}

fn cluster(look: &Look, seen: &Seen) -> Vec<Need> {
    let Ok(cluster) = &seen.reading.cluster else { return Vec::new() };
    let name = |member: &&ClusterMember| match member.name.is_empty() {
        true => html! {
            "Node "
            (member.node_id)
        },
        false => html! {
            (member.name)
        },
    };
    let link = button(&look.url("/cluster", []), "See the cluster");
    let down: Vec<_> = cluster.members.iter().filter(|member| !member.alive).collect();
    let full: Vec<_> = cluster.members.iter().filter(|member| member.disk_low).collect();
    let mut needs = Vec::new();
    if !down.is_empty() {
        let what = html! {
            (are(down.len(), "node"))
            " down. The others keep serving while they form a majority"
        };
        needs.push(Need::new("bad", what, &down, name, link.clone()));
    }
    if !full.is_empty() {
        let what = html! {
            (are(full.len(), "disk"))
            " nearly full. Enqueues are refused until there is room"
        };
        needs.push(Need::new("bad", what, &full, name, link.clone()));
    }
    let outdated: Vec<_> = cluster.members.iter().filter(|member| member.outdated).collect();
    if !outdated.is_empty() {
        let what = html! { (are(outdated.len(), "node")) " too old for the cluster's format. It replicates only after an upgrade" };
        needs.push(Need::new("bad", what, &outdated, name, link.clone()));
    }
    let leaderless = super::cluster::leaderless(cluster);
    if !leaderless.is_empty() {
        let what = html! { (are(leaderless.len(), "Raft group")) " without a leader" };
        let line = |group: &u32| html! { "The namespaces of group " (group) " are not served" };
        needs.push(Need::new("bad", what, &leaderless, line, link));
    }
    needs
}

fn upgrade(look: &Look, seen: &Seen) -> Option<Need> {
    let line = |pending: &u32| {
        html! {
            "Features that need format " (pending) " are refused. Once all nodes are upgraded, run "
            code { "rail cluster finalize-upgrade" }
        }
    };
    let (what, help) =
        (html! { "The upgrade is not finalized" }, button(&look.url("/cluster", []), "See the versions"));
    Some(Need::new("warn", what, &[seen.reading.cluster.as_ref().ok()?.pending_format?], line, help))
}

fn breakers(look: &Look, seen: &Seen) -> Option<Need> {
    let all = seen.dependencies.iter().flatten();
    let open: Vec<_> = all.filter(|info| info.breaker.state != BreakerState::Closed).collect();
    let line = |info: &&DependencyInfo| {
        let breaker = &info.breaker;
        html! {
            a href=(look.url("/dependency", [("name", info.name.as_str())])) { (info.name) }
            @if let Some(at) = breaker.since { " " (since(at, look.now)) }
            @if breaker.by_hand { ", manually: " (why("", &breaker.reason)) } @else {
                ": "
                (why(&breaker.code, &breaker.text))
            }
            @if info.queues > 0 { ". It holds up " (count(info.queues, "queue")) }
            @if let Some(at) = breaker.next_probe_at { ". Next probe " (when(at, look.now)) }
        }
    };
    let what = html! {
        (are(open.len(), "dependency"))
        " not available"
    };
    let help = button(&look.url("/dependencies", []), "See the dependencies");
    (!open.is_empty()).then(|| Need::new("bad", what, &open, line, help))
}

fn sagas(look: &Look, seen: &Seen) -> Option<Need> {
    let stuck = seen.stuck.as_ref().map(|page| page.sagas.as_slice()).unwrap_or_default();
    let line = |saga: &SagaInfo| {
        html! {
            a href=(super::saga::url(look, saga)) { (saga.key.definition) " " (clip(&saga.key.id, 60)) }
            " "
            (saga.phase.as_str())
            " "
            (since(saga.phase_since, look.now))
            @if !saga.status.is_empty() { ", " (clip(&saga.status, 60)) }
            @if !saga.owner.is_empty() { ", for " (clip(&saga.owner, 60)) }
            @if let Some(step) = saga.current.iter().find(|step| step.state == StepState::Stuck) {
                ". At " (step.name) ": " (super::saga::waits::why_stuck(saga, step))
            }
        }
    };
    let all = seen.definitions.iter().flatten().map(|info| info.stuck).sum::<u64>().max(stuck.len() as u64);
    let what = html! {
        (are(usize::try_from(all).unwrap_or(usize::MAX), "saga"))
        " stuck"
    };
    let help = html! {
        (button(&look.url("/sagas/stuck", []), "Group by cause"))
        (button(&look.url("/sagas", [("stuck", "1")]), "See the sagas"))
    };
    let need = Need::new("bad", what, stuck, line, help);
    (all > 0).then(|| Need { more: all - need.each.len() as u64, ..need })
}

fn dead_letters(look: &Look, seen: &Seen) -> Vec<Need> {
    let running = |queue: &str| {
        let mut redrives = seen.redrives.iter().flatten();
        redrives.any(|redrive| redrive.queue == queue && redrive.state == RedriveState::Running)
    };
    let line = |cause: &&Cause| {
        html! {
            strong { (number(cause.messages)) }
            " × "
            code { (clip(&cause.code, 40)) }
            " "
            (clip(&cause.text, 90))
            " "
            (ago(cause.last_at, look.now))
        }
    };
    let need = |(queue, dead, causes): &(String, u64, Result<Vec<Cause>, Error>)| {
        let mut causes: Vec<_> = causes.iter().flatten().filter(|cause| cause.messages > 0).collect();
        causes.sort_by_key(|cause| std::cmp::Reverse(cause.messages));
        let url = look.url("/dead-letters", [("queue", queue.as_str())]);
        let what = html! {
            (count(*dead, "dead letter"))
            " in "
            a href=(url) { (queue) }
        };
        let help = match running(queue) {
            true => ui::chip("busy", "in progress"),
            false => button(&url, "See the causes"),
        };
        Need::new("bad", what, &causes, line, help)
    };
    let mut needs: Vec<Need> = seen.causes.iter().map(need).collect();
    let is_other = |(queue, _): &(&str, u64)| !seen.causes.iter().any(|(known, ..)| known == queue);
    let others: Vec<_> = dead_letter_queues(look, &seen.reading).filter(is_other).collect();
    if !others.is_empty() {
        let what = html! {
            (count(others.iter().map(|(_, dead)| dead).sum(), "dead letter"))
            " in "
            (count(others.len() as u64, "other queue"))
        };
        let line = |(queue, dead): &(&str, u64)| {
            html! {
                a href=(look.url("/dead-letters", [("queue", *queue)])) { (queue) }
                ": "
                (number(*dead))
            }
        };
        needs.push(Need::new(
            "bad",
            what,
            &others,
            line,
            button(&look.url("/dead-letters", []), "See all dead letters"),
        ));
    }
    needs
}

fn stuck_groups(look: &Look, rows: &[&QueueRow]) -> Option<Need> {
    let stuck: Vec<_> = rows.iter().filter(|row| row.stuck_groups > 0).collect();
    let line = |row: &&&QueueRow| {
        let url = look.url("/dead-letters", [("queue", row.dead_letter_queue.as_str())]);
        html! {
            a href=(look.queue(&row.name)) { (row.name) }
            ": "
            a href=(url) { (count(row.stuck_groups, "group")) }
        }
    };
    let what = html! {
        "Groups are blocked until their dead letter is resolved"
    };
    (!stuck.is_empty()).then(|| Need::new("bad", what, &stuck, line, html! {}))
}

fn full(look: &Look, rows: &[&QueueRow]) -> Option<Need> {
    // Nine tenths: there is still time to do something.
    let is_near = |held: u64, limit: u64| limit > 0 && held >= limit - limit / 10;
    let by_depth = |row: &QueueRow| is_near(row.depth(), row.most);
    // A large message is refused earlier, so one more of the mean size counts too.
    let by_bytes = |row: &QueueRow| is_near(row.bytes.saturating_add(row.bytes / row.depth().max(1)), row.max_bytes);
    let full: Vec<_> = rows.iter().filter(|row| by_depth(row) || by_bytes(row)).collect();
    let line = |row: &&&QueueRow| {
        html! {
            a href=(look.queue(&row.name)) { (row.name) }
            ": "
            @if by_depth(row) { (number(row.depth())) " of " (number(row.most)) " messages" }
            @else { (size(row.bytes)) " of " (size(row.max_bytes)) }
        }
    };
    let what = html! { (are(full.len(), "queue")) " nearly full. A full one refuses its producers" };
    let help = button(&look.url("/queues", [("sort", "ready")]), "See the fullest queues");
    (!full.is_empty()).then(|| Need::new("bad", what, &full, line, help))
}

fn late(look: &Look, rows: &[&QueueRow]) -> Option<Need> {
    // From four fifths of its goal on, as for `rail check queue`.
    let is_late = |row: &QueueRow| row.oldest > Some(if row.goal.is_zero() { LONG } else { row.goal / 5 * 4 });
    // What is paused, waits for a dependency or holds up sagas has its own line, and dead letters are old by nature.
    let dead: BTreeSet<&str> = rows.iter().copied().flat_map(QueueRow::dead).map(|(queue, _)| queue).collect();
    let is_stopped = |row: &QueueRow| {
        row.pause.is_some() || row.broken.is_some() || !row.waiting_sagas.is_empty() || dead.contains(row.name.as_str())
    };
    let mut late: Vec<_> = rows.iter().filter(|row| is_late(row) && !is_stopped(row)).collect();
    late.sort_by_key(|row| (row.goal.is_zero(), std::cmp::Reverse(row.oldest)));
    let line = |row: &&&QueueRow| {
        html! {
            a href=(look.queue(&row.name)) { (row.name) }
            " for "
            (row.oldest.map(short).unwrap_or_default())
            @if !row.goal.is_zero() { ", the SLO is " (short(row.goal)) }
            ", "
            (number(row.ready))
            " ready"
            @if row.no_worker { ", and no worker is receiving" }
        }
    };
    let class = if late.iter().any(|row| ui::is_late(row)) { "bad" } else { "warn" };
    let what = html! {
        "Messages are waiting too long in "
        (count(late.len() as u64, "queue"))
    };
    let help = button(&look.url("/queues", [("sort", "oldest")]), "See the slowest queues");
    (!late.is_empty()).then(|| Need::new(class, what, &late, line, help))
}

fn stopped(look: &Look, rows: &[&QueueRow]) -> Option<Need> {
    let paused: Vec<_> = rows.iter().filter_map(|row| Some((*row, row.pause.as_ref()?))).collect();
    let line = |(row, pause): &(&QueueRow, &Pause)| {
        html! {
            a href=(look.queue(&row.name)) { (row.name) }
            ": "
            (why("", &pause.reason))
            @if !pause.author.is_empty() { " (" (clip(&pause.author, 60)) ")" }
            @if let Some(at) = pause.until { ", resumes " (when(at, look.now)) }
            ", "
            (count(row.depth(), "message"))
            " in it"
        }
    };
    let what = html! {
        (are(paused.len(), "queue"))
        " paused"
    };
    let help = button(&look.url("/queues", [("only", "stopped")]), "See the stopped queues");
    (!paused.is_empty()).then(|| Need::new("warn", what, &paused, line, help))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::tests::{cluster, look, saga};

    fn seen(alive: &[bool], queues: Vec<QueueRow>) -> Seen {
        Seen::new(Arc::new(Reading::made_up(cluster(alive), queues)))
    }

    fn row(name: &str) -> QueueRow {
        QueueRow { namespace: "default".to_owned(), name: name.to_owned(), ..QueueRow::default() }
    }

    #[tokio::test]
    async fn a_calm_cluster_says_so_and_an_empty_one_says_how_to_begin() {
        let text = page(&look(), &seen(&[true; 3], vec![row("orders")])).into_string();
        assert!(text.contains("Nothing needs attention") && !text.contains("first message"), "{text}");
        let text = page(&look(), &seen(&[true], Vec::new())).into_string();
        assert!(text.contains("Send the first message"), "{text}");
    }

    #[tokio::test]
    async fn the_page_is_calm_only_if_everything_was_read() {
        let reading =
            || Reading::made_up(cluster(&[true]), vec![QueueRow { namespace: "shop".to_owned(), ..row("tills") }]);
        let text = |reading, checked: &[&str]| {
            let checked = checked.iter().map(|name| (name.to_string(), Vec::new())).collect();
            page(&look(), &Seen { checked, ..Seen::new(Arc::new(reading)) }).into_string()
        };
        assert!(text(reading(), &["shop"]).contains("Nothing needs attention"));
        assert!(text(reading(), &[]).contains("of 1 namespace are not checked yet"));
        let error = Error::Config { expected: "an answer", got: "none".to_owned() };
        let mut partial = [reading(), reading()];
        (partial[0].cluster, partial[1].namespaces_error) = (Err(error.clone()), Some(error));
        for reading in partial {
            assert!(text(reading, &["shop"]).contains("could not be read"));
        }
    }

    #[tokio::test]
    async fn trouble_is_shown_even_if_its_cause_is_in_no_list() {
        let morgue = QueueRow { holds_dead_letters: true, ready: 3, ..row("morgue") };
        let elsewhere = QueueRow { namespace: "shop".to_owned(), ready: 5, ..morgue.clone() };
        let mail = QueueRow { broken: Some("smtp".to_owned()), ..row("mail") };
        let mut order = SagaCounts::default();
        order.queues_without_worker.push("pay".to_owned());
        let seen = Seen { definitions: Ok(vec![order]), ..seen(&[true], vec![morgue, elsewhere, mail]) };
        let text = page(&look(), &seen).into_string();
        for expected in ["3 dead letters", "5 dead letters", "waits for smtp", "uses pay"] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }

    #[tokio::test]
    async fn a_queue_is_full_by_either_limit_but_never_while_empty() {
        let is_full = |queue: QueueRow| full(&look(), &[&queue]).is_some();
        assert!(is_full(QueueRow { ready: 3, bytes: 900, max_bytes: 1_024, ..row("scans") }));
        assert!(is_full(QueueRow { ready: 5, most: 5, ..row("scans") }));
        assert!(!is_full(QueueRow { most: 5, max_bytes: 1_024, ..row("scans") }));
    }

    #[tokio::test]
    async fn every_namespace_in_trouble_is_named_and_the_worst_come_first() {
        let oldest = Some(Duration::from_secs(3_600));
        let late = |number| QueueRow { namespace: format!("team-{number}"), oldest, ..row("orders") };
        let dead = QueueRow { dead_letters: 3, ..late(99) };
        let text = page(&look(), &seen(&[true], (10..40).map(late).chain([dead]).collect())).into_string();
        let places = ["team-99", "3 dead letters", "team-10", "11 more namespaces", "team-39"].map(|it| text.find(it));
        assert!(places[0].is_some() && places.is_sorted(), "{places:?}\n{text}");
    }

    #[tokio::test]
    async fn what_the_cluster_status_warns_of_needs_a_person() {
        let mut reading = Reading::made_up(cluster(&[true; 3]), vec![row("orders")]);
        if let Ok(cluster) = &mut reading.cluster {
            (cluster.pending_format, cluster.members[2].outdated) = (Some(10), true);
            cluster.raft_group_leaders = [(1, Some(1)), (2, None)].into();
        }
        let text = page(&look(), &Seen { reading: Arc::new(reading), ..seen(&[], Vec::new()) }).into_string();
        for expected in ["1 node is too old", "rail-2", "namespaces of group 2", "not finalized", "need format 10"] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }

    #[tokio::test]
    async fn what_needs_a_person_comes_in_the_order_of_its_harm() {
        let pause = Pause { reason: "INC-42".to_owned(), author: "kim".to_owned(), until: None };
        let hour = Some(Duration::from_secs(3_600));
        let queues = vec![
            QueueRow { pause: Some(pause), oldest: hour, ..row("refunds") },
            QueueRow { ready: 95, most: 100, ..row("mail") },
            QueueRow { oldest: hour, goal: Duration::from_secs(60), ..row("orders") },
            QueueRow { stuck_groups: 2, ..row("payments") },
            // Another namespace is only summed up.
            QueueRow { namespace: "shop".to_owned(), oldest: hour, ..row("elsewhere") },
        ];
        let mut seen = seen(&[true, false, true], queues);
        seen.stuck.as_mut().expect("a page").sagas.push(saga());
        let text = page(&look(), &seen).into_string();
        let needs = text.split("<dl").next().unwrap_or_default();
        let expected = [
            "1 node is down",
            "rail-1",
            "1 saga is stuck",
            "o-7001",
            "Groups are blocked until",
            "1 queue is nearly full",
            "95 of 100 messages",
            "Messages are waiting too long in 1 queue",
            "for 1h, the SLO is 1m",
            "1 queue is paused",
            "INC-42",
            "/?namespace=shop",
        ];
        let places: Vec<_> = expected.iter().map(|text| needs.find(text)).collect();
        assert!(places.iter().all(Option::is_some) && places.is_sorted(), "{places:?}\n{needs}");
        assert!(!needs.contains("elsewhere"), "{needs}");
    }
}
