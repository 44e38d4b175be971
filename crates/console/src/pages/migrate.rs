//! Moving sagas to a newer version: compared and tried first, then done.
//!
//! A request does a bounded part of the work, and its page has a form that goes on from there. The console keeps nothing in
//! between. A saga that has moved is not chosen again, so it is always safe to start over.
//!
//! - `difference`: what differs between two versions; `walk`: finds the sagas and sends them; `tally`: what has become of them;
//!   `risk`: the refusals that a person can overrule.

mod difference;
mod risk;
mod tally;
mod walk;

use std::sync::Arc;
use std::time::SystemTime;

use axum::extract::{Form, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::{MethodRouter, get};
use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use ticketrail_client::Reason;
use ticketrail_client::saga::{DefinitionInfo, Migration, SagaInfo};

use self::risk::Risk;
use self::walk::{Scope, Seen, Walk};
use super::stuck::Cause;
use crate::act::reason_field;
use crate::look::{Look, Place};
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail::{self, WHY};
use crate::text::{count, cut, number};
use crate::{Console, link};

const PATH: &str = "/sagas/migrate";
/// After how many sagas a person can let a migration stop. No request tries more than the last.
const STOPS: [usize; 4] = [10, 100, 1_000, 10_000];

/// The button for one saga.
pub(crate) fn of_saga(look: &Look, saga: &SagaInfo) -> Markup {
    let shadow = if saga.shadow { "1" } else { "" };
    let url = look.url(PATH, [("definition", saga.key.definition.as_str()), ("id", &saga.key.id), ("shadow", shadow)]);
    button(look, &saga.key.definition, &url, "Migrate the saga")
}

/// The button for a group of stuck sagas.
pub(crate) fn of_group(look: &Look, definition: &str, cause: &Cause) -> Markup {
    button(look, definition, &look.url(PATH, cause.fields()), "Migrate")
}

/// The button for all unfinished sagas of a definition.
pub(crate) fn of_definition(look: &Look, definition: &str) -> Markup {
    button(look, definition, &look.url(PATH, [("definition", definition)]), "Migrate all older sagas")
}

fn button(look: &Look, definition: &str, url: &str, text: &str) -> Markup {
    html! { @if look.may_operate(definition) { a.button href=(url) { (text) } } }
}

/// Which sagas: the one with `id`, those that are stuck at `step` for a [`Cause`], or all that are unfinished.
#[derive(Debug, Deserialize)]
struct Asked {
    definition: String,
    id: Option<String>,
    /// Not empty: the shadow with this id.
    #[serde(default)]
    shadow: String,
    step: Option<String>,
}

/// A form of these pages.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Said {
    /// A packed [`Carried`].
    carried: String,
    reason: String,
    /// After how many sagas the request stops.
    stop: Option<usize>,
}

/// What one page hands to the next request.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Carried {
    /// A restore or a recovery makes a new cluster, which may lack what the earlier pages have seen or moved.
    cluster_id: String,
    /// The target version, which the first page has fixed.
    to: u32,
    /// When it was stored. A definition that is deleted and stored again counts from 1 again.
    stored_at: SystemTime,
    /// The last migration before the first page. A saga that has moved since then stays.
    last_migration: u64,
    /// What the person has confirmed. `None`: the walk is a dry run.
    confirmed: Option<Seen>,
    /// The refusals that the person has overruled.
    allowed: Vec<Risk>,
    walk: Walk,
}

impl Carried {
    /// That of a new dry run.
    async fn first(
        look: &Look,
        cluster_id: String,
        scope: &Scope,
        target: &DefinitionInfo,
        definition: &str,
    ) -> Result<Self, Problem> {
        let (to, stored_at) = (target.version, target.created_at);
        let announced = look.client.admin().announce_migration(&Migration::new(definition, to).dry_run()).await?;
        if announced.recently_restored && matches!(scope, Scope::Stuck(_)) {
            let text = "expected one saga or all: the cluster was restored or recovered in the last 7 days, so a group of stuck sagas \
                        can miss some that the lost cluster had moved";
            return Err(Problem::Asked(text.to_owned()));
        }
        let last_migration = announced.last_migration;
        Ok(Self {
            cluster_id,
            to,
            stored_at,
            last_migration,
            confirmed: None,
            allowed: Vec::new(),
            walk: Walk::default(),
        })
    }
}

/// A migration, as far as it has come.
struct Migrating {
    look: Look,
    definition: String,
    scope: Scope,
    target: DefinitionInfo,
    carried: Carried,
}

impl Migrating {
    /// Without `carried`, it is a new dry run for the newest version.
    async fn read(look: &Look, uri: &Uri, carried: Option<Carried>) -> Result<Self, Problem> {
        let wrong = |why: String| Problem::Asked(format!("expected the address of a migration, but {why}"));
        let Query(asked) = Query::<Asked>::try_from_uri(uri).map_err(|error| wrong(error.body_text()))?;
        let scope = match (asked.id, asked.step) {
            (Some(id), None) => Scope::One { id, is_shadow: !asked.shadow.is_empty() },
            (None, Some(_)) => Scope::Stuck(Query::try_from_uri(uri).map_err(|error| wrong(error.body_text()))?.0),
            (None, None) => Scope::All,
            (Some(_), Some(_)) => return Err(wrong("it names both a saga and a group".to_owned())),
        };
        let admin = look.client.admin();
        let cluster_id = admin.cluster().await?.cluster_id;
        if carried.as_ref().is_some_and(|carried| carried.cluster_id != cluster_id) {
            let text =
                "expected the cluster that showed this form, but it has been restored or recovered since; start again";
            return Err(Problem::Asked(text.to_owned()));
        }
        let target = match &carried {
            None => admin.saga_definition(&asked.definition).await?,
            Some(Carried { to, stored_at, .. }) => match admin.saga_definition_version(&asked.definition, *to).await {
                Ok(target) if target.version == *to && target.created_at == *stored_at => target,
                Err(error) if error.reason() != Some(&Reason::SagaDefinitionNotFound) => return Err(error.into()),
                Ok(_) | Err(_) => {
                    let text = format!("expected version {to} as you saw it, but it is no longer stored; start again");
                    return Err(Problem::Asked(text));
                }
            },
        };
        let carried = match carried {
            Some(carried) => carried,
            None => Carried::first(look, cluster_id, &scope, &target, &asked.definition).await?,
        };
        Ok(Self { look: look.clone(), definition: asked.definition, scope, target, carried })
    }

    /// The first page: a new dry run.
    fn url(&self) -> String {
        match &self.scope {
            Scope::One { id, is_shadow } => self.about_saga(PATH, id, *is_shadow),
            Scope::Stuck(cause) => self.look.url(PATH, cause.fields()),
            Scope::All => self.look.url(PATH, [("definition", self.definition.as_str())]),
        }
    }

    fn about_saga(&self, path: &str, id: &str, is_shadow: bool) -> String {
        let shadow = if is_shadow { "1" } else { "" };
        self.look.url(path, [("definition", self.definition.as_str()), ("id", id), ("shadow", shadow)])
    }

    fn back(&self) -> Markup {
        let definition = [("definition", self.definition.as_str())];
        let (url, text) = match &self.scope {
            Scope::One { id, is_shadow } => (self.about_saga("/saga", id, *is_shadow), "Back to the saga"),
            Scope::Stuck(_) => (self.look.url("/sagas/stuck", definition), "Back to the stuck sagas"),
            Scope::All => (self.look.url("/sagas", definition), "Back to the sagas"),
        };
        html! { a.button href=(url) { (text) } }
    }

    /// The sagas, for a heading.
    fn subject(&self) -> String {
        match &self.scope {
            Scope::One { id, .. } => format!("{} {}", self.definition, cut(id, 80)),
            Scope::Stuck(_) => format!("stuck sagas of {}", self.definition),
            Scope::All => format!("the sagas of {}", self.definition),
        }
    }

    fn outcome(&self) -> Markup {
        let is_dry = self.carried.confirmed.is_none();
        self.carried.walk.tally.shown(is_dry, self.carried.to, |id, is_shadow| self.about_saga("/saga", id, is_shadow))
    }

    /// The page that asks: what differs, what the dry run has found, and the form.
    async fn question(&self, problem: Option<&Problem>) -> Result<Page, Problem> {
        let (look, Carried { to, walk, .. }) = (&self.look, &self.carried);
        let (differences, versions) = difference::read(look, &walk.seen.versions, &self.target).await?;
        let may_move = problem.is_none() && !versions.is_empty() && (walk.tally.moved > 0 || !walk.is_finished);
        // Sagas beyond a partial dry run may have got stuck later than all that it has seen.
        let seen = Seen { versions, stuck_until: walk.seen.stuck_until.filter(|_| walk.is_finished) };
        let confirmed = Carried { confirmed: Some(seen), walk: Walk::default(), ..self.carried.clone() };
        let head = html! {
            @if let Some(problem) = problem { (problem.shown(look)) }
            @if let Scope::Stuck(cause) = &self.scope { p { "The sagas of " (cause.shown()) } }
            (differences)
            section.outcome {
                h2 { "Dry run" }
                (self.outcome())
                @for risk in Risk::ALL { (self.offer(risk)) }
                @if !walk.is_finished {
                    form.notice.wait.warn method="post" action=(self.url()) {
                        div {
                            strong { "The dry run is not complete." } " It has read " (count(walk.listed, "saga"))
                            ". A migration checks each of the others as it moves it."
                        }
                        input type="hidden" name="carried" value=(link::packed(&self.carried));
                        button { "Check more" }
                    }
                }
            }
            @if !may_move {
                div.buttons { a.button href=(self.url()) { "Check again" } (self.back()) }
            } @else if look.may_operate(&self.definition) {
                (self.form(&confirmed, &Said::default(), &format!("Migrate to version {to}")))
            } @else {
                p.none { "A migration needs the permission " code { "operate" } " on " (self.definition) ", which you lack." }
                (self.back())
            }
        };
        let title = format!("Migrate {} to version {to}?", self.subject());
        Ok(Page { title, tab: Tab::Sagas, head, ..Page::default() })
    }

    /// Offers a dry run that includes the sagas with a risk, or warns that this one does.
    fn offer(&self, risk: Risk) -> Markup {
        let allowed = [self.carried.allowed.as_slice(), &[risk]].concat();
        let with_risk = Carried { allowed, walk: Walk::default(), ..self.carried.clone() };
        html! {
            @if self.carried.allowed.contains(&risk) {
                div.notice.warn { (risk.warning(true)) }
            } @else if risk.causes().into_iter().any(|cause| self.carried.walk.tally.has_refused(cause)) {
                form.notice.warn method="post" action=(self.url()) {
                    (risk.warning(false))
                    input type="hidden" name="carried" value=(link::packed(&with_risk));
                    button { (risk.button()) }
                }
            }
        }
    }

    /// The form that starts a migration, or continues it.
    fn form(&self, carried: &Carried, said: &Said, button: &str) -> Markup {
        let is_one = matches!(self.scope, Scope::One { .. });
        html! {
            form.question method="post" action=(self.url()) {
                p {
                    "A saga moves whole, or not at all. Steps and undos whose turn has come in version " (carried.to)
                    " start at once. A stuck step may still need a retry afterwards. Sagas that have ended keep their version."
                }
                input type="hidden" name="carried" value=(link::packed(carried));
                (reason_field(&said.reason, true))
                @if !is_one {
                    label {
                        "Stop and show the progress after"
                        select name="stop" {
                            @for stop in STOPS {
                                option value=(stop) selected[stop == said.stop()] { (count(stop as u64, "saga")) }
                            }
                        }
                    }
                }
                div.buttons { button.primary { (button) } (self.back()) }
            }
            (self.command())
        }
    }

    /// The command that moves the same sagas, if `rail` has one.
    fn command(&self) -> Markup {
        let (to, definition) = (self.carried.to, self.definition.as_str());
        let (arguments, which) = match &self.scope {
            Scope::One { id, is_shadow } => (vec![definition, id], if *is_shadow { "--shadow " } else { "" }),
            Scope::All => (vec![definition], "--all "),
            Scope::Stuck(_) => return html! {},
        };
        let allowed = self.carried.allowed.iter().flat_map(|risk| [risk.option(), " "]).collect::<String>();
        rail::shown(
            &rail::command(&self.look, "saga migrate", &arguments, &format!("--to {to} {which}{allowed}{WHY}")),
            WHY,
        )
    }

    /// The page after a part of the migration, or after all of it.
    fn report(&self, said: &Said, problem: Option<&Problem>) -> (StatusCode, Page) {
        let Carried { to, walk, .. } = &self.carried;
        let left = walk.tally.left();
        let (class, verdict) = match (walk.is_finished, left, walk.tally.moved) {
            (false, ..) => ("warn", "The migration is not finished.".to_owned()),
            (true, 0, 0) => ("", "No saga had to move.".to_owned()),
            (true, 0, _) => ("good", "The migration is finished.".to_owned()),
            (true, left, _) => ("bad", format!("{} did not move.", count(left, "saga"))),
        };
        let all = match self.scope {
            Scope::One { .. } => 1,
            Scope::Stuck(_) => self.target.stuck,
            Scope::All => self.target.unfinished,
        };
        let head = html! {
            @if let Some(problem) = problem { (problem.shown(&self.look)) }
            div.notice.(class) role="status" {
                strong { (verdict) }
                @if !walk.is_finished {
                    progress max=(all.max(walk.listed + 1)) value=(walk.listed) aria-label="Sagas read" {}
                    p {
                        "It has read " (number(walk.listed)) " of about " (count(all.max(walk.listed), "saga"))
                        ", and waits for you. It is safe to continue, to stop here, or to start again later."
                    }
                }
                @if walk.has_lost_answers { p { "A call has failed, so more sagas may have moved than are counted here." } }
            }
            div.outcome { (self.outcome()) }
            @if walk.is_finished {
                @if !matches!(self.scope, Scope::One { .. }) {
                    @let options = format!("--to {to} --all --dry-run");
                    @let rehearse = rail::command(&self.look, "saga migrate", &[&self.definition], &options);
                    p { "Sagas that have ended do not move. " code { (rehearse) } " lists those that missed an undo." }
                }
                div.buttons { @if left > 0 { a.button href=(self.url()) { "Check again" } } (self.back()) }
            } @else { (self.form(&self.carried, said, "Continue")) }
        };
        let status = match problem {
            Some(problem) => status_of(problem),
            None if walk.is_finished && left > 0 => StatusCode::CONFLICT,
            None => StatusCode::OK,
        };
        let title = format!("Migration of {} to version {to}", self.subject());
        (status, Page { title, tab: Tab::Sagas, head, ..Page::default() })
    }
}

impl Said {
    fn stop(&self) -> usize {
        let [.., most] = STOPS;
        self.stop.map_or(most, |stop| stop.clamp(1, most))
    }
}

/// After a 401 the person would get a login in place of the report.
fn status_of(problem: &Problem) -> StatusCode {
    if problem.status() == StatusCode::UNAUTHORIZED { StatusCode::FORBIDDEN } else { problem.status() }
}

/// Does the next part of a dry run or of a migration. Without a form, it is the first part of a dry run.
async fn advance(look: &Look, uri: &Uri, said: Option<Said>) -> Result<(StatusCode, Page), Problem> {
    let carried = said.as_ref().map(|said| link::unpacked(&said.carried)).transpose()?;
    let (mut migrating, said) = (Migrating::read(look, uri, carried).await?, said.unwrap_or_default());
    let Migrating { definition, scope, carried: Carried { to, last_migration, confirmed, allowed, walk, .. }, .. } =
        &mut migrating;
    let (to, last_migration, confirmed, allowed) = (*to, *last_migration, confirmed.as_ref(), allowed.as_slice());
    let task = walk::Task { look, definition, scope, to, last_migration, confirmed, allowed, reason: &said.reason };
    if task.confirmed.is_none() {
        let problem = walk.advance(&task, said.stop()).await.err().map(Problem::from);
        let status = problem.as_ref().map_or(StatusCode::OK, Problem::status);
        return match problem {
            Some(problem) if migrating.carried.walk.listed == 0 => Err(problem),
            problem => Ok((status, migrating.question(problem.as_ref()).await?)),
        };
    }
    let problem = if said.reason.trim().is_empty() {
        Some(Problem::no_reason())
    } else {
        walk.advance(&task, said.stop()).await.err().map(Problem::from)
    };
    Ok(migrating.report(&said, problem.as_ref()))
}

async fn answer(console: &Arc<Console>, uri: &Uri, said: Option<Said>) -> Response {
    let place = Query::<Place>::try_from_uri(uri).map(|Query(place)| place).unwrap_or_default();
    let look = Look::new(console, &place, false);
    match advance(&look, uri, said).await {
        Ok((status, page)) => look.answer(status, &page, None, "").await,
        Err(problem) => look.refuse(&problem, Tab::Sagas).await,
    }
}

/// The route: GET begins a dry run. POST continues that, or migrates.
pub(crate) fn route() -> MethodRouter<Arc<Console>> {
    get(async |State(console): State<Arc<Console>>, uri: Uri| answer(&console, &uri, None).await).post(
        async |State(console): State<Arc<Console>>, uri: Uri, Form(said): Form<Said>| {
            answer(&console, &uri, Some(said)).await
        },
    )
}
