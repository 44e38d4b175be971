//! Lists of definitions, of sagas, and of steps that need a person.

use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::time::Duration;

use clap::{Args, ValueEnum};
use futures::StreamExt as _;
use ticketrail_client::command_line::command_in;
use ticketrail_client::saga::{DefinitionInfo, ListCall, Phase, SagaInfo};
use ticketrail_client::{Client, Error, Reason};

use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::saga::{DefinitionLine, SagaLine};
use crate::view::saga_stuck::StuckLine;
use crate::view::saga_waits::Around;

/// How many sagas a list shows if the command line does not say.
pub(super) const LIMIT: usize = 100;

#[derive(Debug, Args)]
pub(super) struct Ls {
    /// The definition whose sagas to list
    definition: Option<String>,
    /// Only sagas in this phase
    #[arg(long, value_enum)]
    phase: Option<PhaseArg>,
    /// Only sagas with this status
    #[arg(long, value_name = "STATUS")]
    status: Option<String>,
    /// Only sagas with a step or an undo that has failed 5 times or more, and is not stuck yet
    #[arg(long)]
    failing: bool,
    /// List the sagas that have been in their phase for the longest time first
    #[arg(long)]
    oldest_first: bool,
    /// Only sagas with this search key or id
    #[arg(long, value_name = "KEY")]
    search: Option<String>,
    /// Only sagas that have been in their phase for at least this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    older_than: Option<Duration>,
    /// The maximum number of sagas
    #[arg(long, value_name = "N", default_value_t = LIMIT)]
    limit: usize,
}

/// The phase of a saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum PhaseArg {
    Running,
    Compensating,
    Completed,
    Compensated,
}

impl From<PhaseArg> for Phase {
    fn from(phase: PhaseArg) -> Self {
        match phase {
            PhaseArg::Running => Phase::Running,
            PhaseArg::Compensating => Phase::Compensating,
            PhaseArg::Completed => Phase::Completed,
            PhaseArg::Compensated => Phase::Compensated,
        }
    }
}

pub(super) async fn ls(client: &Client, args: Ls, format: Format) -> Result<Exit, Failure> {
    let Ls { definition, phase, status, failing, oldest_first, search, older_than, limit } = args;
    let has_filter = phase.is_some() || status.is_some() || failing || search.is_some() || older_than.is_some();
    if definition.is_none() && !has_filter && !oldest_first {
        return definitions(client, format).await.map(|()| Exit::Ok);
    }
    let mut call = in_order(calls(client, definition.as_deref()), oldest_first);
    if let Some(status) = status {
        call = call.status(status);
    }
    if failing {
        call = call.failing();
    }
    if let Some(phase) = phase {
        call = call.phase(phase.into());
    }
    if let Some(key) = search {
        call = call.search_key(key);
    }
    if let Some(age) = older_than {
        call = call.older_than(age);
    }
    let found = sagas(call, limit).await?;
    list(&found, format)?;
    if found.sagas.is_empty() {
        is_known(client, definition.as_deref()).await?;
        output::say("no such sagas");
    }
    Ok(Exit::Ok)
}

/// Lists the definitions with their counts.
async fn definitions(client: &Client, format: Format) -> Result<(), Failure> {
    let found = client.admin().saga_definitions().await?;
    let counts = client.admin().saga_counts().await?;
    let mut counts: BTreeMap<String, _> =
        counts.into_iter().map(|counts| (counts.definition.clone(), counts)).collect();
    let line =
        |info: &DefinitionInfo| DefinitionLine::new(info, counts.remove(info.definition.name()).unwrap_or_default());
    let lines: Vec<DefinitionLine> = found.iter().map(line).collect();
    output::list(format, &lines)?;
    if lines.is_empty() {
        output::say("no definitions yet: store one with `rail saga apply FILE`");
    }
    lines.iter().filter_map(DefinitionLine::warning).for_each(output::say);
    Ok(())
}

/// Lists come newest first, unless the command line says otherwise.
pub(in crate::commands) fn in_order(call: ListCall, oldest_first: bool) -> ListCall {
    if oldest_first { call } else { call.newest_first() }
}

/// The sagas of one definition, or of all.
fn calls(client: &Client, definition: Option<&str>) -> ListCall {
    match definition {
        Some(definition) => client.saga(definition).list(),
        None => client.sagas(),
    }
}

/// The saga with this id or search key, whatever its definition. If there are several, they are listed.
pub(super) async fn find(client: &Client, key: &str, format: Format) -> Result<Option<SagaInfo>, Failure> {
    let mut found = sagas(client.sagas().search_key(key).newest_first(), LIMIT).await?;
    match found.sagas.len() {
        0 => {
            let what = format!("expected a saga with the id or search key {key:?}, but there is none");
            let next = "it never started, or is finished and forgotten; `rail saga ls DEFINITION` lists sagas, and `rail msg get \
                        --dedup ID` finds messages";
            Err(Failure::new(Exit::NotFound, what, next))
        }
        1 => Ok(found.sagas.pop()),
        _ => {
            list(&found, format)?;
            output::say("there are several: name the definition and the id");
            Ok(None)
        }
    }
}

/// Nothing was found: that is an error if there is no such definition, since its name is mistyped.
async fn is_known(client: &Client, definition: Option<&str>) -> Result<(), Error> {
    match definition {
        Some(definition) => client.admin().saga_definition(definition).await.map(|_| ()),
        None => Ok(()),
    }
}

/// Sagas that were found, and whether there are more.
pub(in crate::commands) struct Found {
    pub(in crate::commands) sagas: Vec<SagaInfo>,
    more: bool,
}

/// Reads page by page up to `limit` sagas.
pub(in crate::commands) async fn sagas(call: ListCall, limit: usize) -> Result<Found, Error> {
    let mut found = Found { sagas: Vec::new(), more: false };
    let mut next: Option<String> = None;
    while found.sagas.len() < limit {
        let call = call.clone().page_size(u32::try_from((limit - found.sagas.len()).min(1_000)).unwrap_or(1_000));
        let page = match next.take() {
            Some(token) => call.after(token).await?,
            None => call.await?,
        };
        found.sagas.extend(page.sagas);
        found.more = page.next.is_some();
        next = page.next;
        if next.is_none() {
            break;
        }
    }
    Ok(found)
}

fn list(found: &Found, format: Format) -> io::Result<()> {
    let lines: Vec<SagaLine> = found.sagas.iter().map(SagaLine::new).collect();
    output::list(format, &lines)?;
    say_more(found);
    Ok(())
}

fn say_more(found: &Found) {
    if found.more {
        output::say(format!("these are the first {}: --limit shows more", found.sagas.len()));
    }
}

/// How many sagas are read at one time.
pub(super) const AT_ONCE: usize = 16;

/// Reads each of the sagas with its steps. Those that were forgotten meanwhile are left out.
pub(super) async fn each(client: &Client, found: &Found) -> Result<Vec<SagaInfo>, Error> {
    let looks = found.sagas.iter().map(|saga| {
        let sagas = client.saga(&saga.key.definition);
        let sagas = if saga.shadow { sagas.shadow() } else { sagas };
        sagas.get(&saga.key.id).into_future()
    });
    let looks: Vec<Result<SagaInfo, Error>> = futures::stream::iter(looks).buffered(AT_ONCE).collect().await;
    let is_there =
        |look: &Result<SagaInfo, Error>| !matches!(look, Err(error) if error.reason() == Some(&Reason::SagaNotFound));
    looks.into_iter().filter(is_there).collect()
}

/// Prints the steps that need a person. For people, the commands that help follow.
pub(super) async fn stuck(
    client: &Client,
    definition: Option<String>,
    limit: usize,
    format: Format,
) -> Result<(), Failure> {
    let found = sagas(calls(client, definition.as_deref()).stuck(), limit).await?;
    let (mut lines, mut versions) = (Vec::new(), BTreeMap::new());
    for saga in each(client, &found).await? {
        let around = match versions.entry((saga.key.definition.clone(), saga.version)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Around::of_definition(client, &saga).await?),
        };
        lines.extend(StuckLine::each(&saga, around));
    }
    output::list(format, &lines)?;
    if !lines.is_empty() && format == Format::Table {
        suggest(client, &lines);
    } else if lines.is_empty() {
        is_known(client, definition.as_deref()).await?;
        output::say(
            "no saga needs attention for a stuck step; `rail saga ls --failing` lists those that are still retrying",
        );
    }
    say_more(&found);
    Ok(())
}

/// Prints the commands that help with stuck steps.
fn suggest(client: &Client, lines: &[StuckLine]) {
    let (restored, lines): (Vec<&StuckLine>, Vec<&StuckLine>) = lines.iter().partition(|line| line.restored);
    if let Some(first) = restored.first() {
        suggest_decision(client, first);
    }
    let (lists, steps): (Vec<&StuckLine>, Vec<&StuckLine>) = lines.into_iter().partition(|line| line.mend.is_empty());
    if let Some(first) = steps.first() {
        let all = command_in(client.namespace(), "saga retry", &[&first.definition], "--all --reason WHY");
        output::say(format!("once the cause is fixed, retry them (`{all}` retries all of that definition):"));
        steps.iter().for_each(|line| output::say(format!("  {}", line.mend)));
        output::say("or record a manual resolution. For the first one:");
        if !first.done.is_empty() {
            output::say(format!("  {}  # the work is done", first.done));
        }
        output::say(format!(
            "  {}  # the saga goes on without it, and later steps run; a pivot's saga is undone",
            first.give_up
        ));
        steps.iter().filter_map(|line| line.warning()).for_each(output::say);
    }
    if !lists.is_empty() {
        output::say("a step whose list cannot be read can only be given up; the saga then goes on without its items:");
        lists.iter().for_each(|line| output::say(format!("  {}", line.give_up)));
    }
}

/// Prints the commands that decide a saga which is stuck after a restore, and others like it.
fn suggest_decision(client: &Client, first: &StuckLine) {
    let cause = first.halted_by.as_deref().unwrap_or_default();
    let all = |verb: &str, options: &str| command_in(client.namespace(), verb, &[&first.definition], options);
    output::say(
        "RESTORED: the saga may have passed its pivot, or been undone, after the restored moment. Check, then decide the first one:",
    );
    if cause != "undone" {
        output::say(format!("  {}  # it continues, with a full new deadline", first.mend));
    }
    output::say(format!("  {}  # the steps that it has reached are undone", first.give_up));
    let advice = match cause {
        "undone" => {
            format!("`{}` undoes all with this cause", all("saga cancel", "--all --force --cause undone --reason WHY"))
        }
        "unproven" => format!(
            "`{}` continues all with this cause, and vouches that none of their steps was undone",
            all("saga retry", "--all --code RESTORED --cause unproven --reason WHY")
        ),
        "migrated" => format!(
            "`{}` continues all with this cause, and vouches that their changed steps repeat no work and were not undone",
            all("saga retry", "--all --code RESTORED --cause migrated --reason WHY")
        ),
        _ => format!(
            "`{}` and `{}` decide all of that definition, but unproven ones continue only with --cause unproven",
            all("saga retry", "--all --code RESTORED --reason WHY"),
            all("saga cancel", "--all --force --reason WHY")
        ),
    };
    output::say(format!("{advice}; add --dry-run to see which"));
}
