//! `rail saga migrate`: moves unfinished sagas to another version of their definition.

mod filter;
mod mover;

use std::time::Duration;

use clap::Args;
use ticketrail_client::command_line::command_in;
use ticketrail_client::saga::{Migration, MigrationCause};
use ticketrail_client::{Client, Reason};

use self::filter::Filter;
use self::mover::Mover;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::saga_migration::MigrationCard;

#[derive(Debug, Args)]
pub(super) struct Migrate {
    /// The definition
    definition: String,
    /// The ids of the sagas; or select them with --all, --from or a filter
    #[arg(value_name = "ID", conflicts_with = "filter")]
    ids: Vec<String>,
    /// The target version
    #[arg(long, value_name = "VERSION", value_parser = version)]
    to: u32,
    /// Only sagas of this version. No saga moves back to an older version without it
    #[arg(long, value_name = "VERSION", value_parser = version)]
    from: Option<u32>,
    /// The ids are those of shadow sagas, which send no messages. A selection without ids includes shadows
    #[arg(long, requires = "ids", conflicts_with = "filter")]
    shadow: bool,
    #[command(flatten)]
    filter: Filter,
    /// Show what would move and what would not, and the undos that ended sagas have missed; change nothing. Without a selection,
    /// it means --all
    #[arg(long)]
    dry_run: bool,
    /// Also move sagas with a step or an undo that changes its queue, although a worker of the old queue may have done it. The new
    /// worker does it again, and its `no_effect` ends a step as unknown, which can cancel the saga. After a restore or a recovery,
    /// any change but that of `search` needs this for the sagas that may have lost work
    #[arg(long)]
    allow_repeats: bool,
    /// The old and the new workers of each changed step and of its undo share an inbox, as when queues are only renamed. Attempted
    /// steps and undos then need no --allow-repeats, except after a restore. If that is untrue, an attempt may never be undone
    #[arg(long)]
    shared_inbox: bool,
    /// Also move sagas for which the target changes both what they have done and what they have yet to do. If the differences
    /// are related, a saga may take both of two branches or neither, or send the wrong undo
    #[arg(long)]
    allow_branch_changes: bool,
    /// For how long to retry sagas that cannot move while a worker holds their message
    #[arg(long, value_parser = parse::duration, value_name = "DURATION", default_value = "1m")]
    wait: Duration,
    /// The reason, shown in each timeline; required without --dry-run
    #[arg(long, value_parser = parse::reason, required_unless_present = "dry_run")]
    reason: Option<String>,
}

/// Parses the number of a version.
fn version(text: &str) -> Result<u32, String> {
    let version = text.parse().ok().filter(|version| *version > 0);
    version.ok_or_else(|| format!("expected a version from 1, as `rail saga ls` shows it, but got {text:?}"))
}

pub(super) async fn run(client: &Client, args: Migrate, format: Format) -> Result<Exit, Failure> {
    args.check(client).await?;
    let announced = client.admin().announce_migration(&Migration::new(&args.definition, args.to).dry_run()).await?;
    args.allow_for_restore(client, announced.recently_restored).await?;
    let mut mover = Mover::new(client, &args, announced.last_migration);
    let ended = mover.run().await;
    let card = mover.into_card(ended.is_ok());
    if let Err(error) = ended {
        let mut failure = Failure::from(error);
        if card.migrated > 0 && !args.dry_run {
            print(&card, format)?;
            failure.what = format!("{} sagas have moved; then: {}", card.migrated, failure.what);
            failure.exit = Exit::Partly;
        }
        if matches!(failure.exit, Exit::Partly | Exit::Timeout) {
            failure.next = Some("run the same command again: it is safe, and continues with the rest".to_owned());
        }
        return Err(failure);
    }
    print(&card, format)?;
    args.advise(client, &card);
    Ok(exit(&card))
}

impl Migrate {
    /// Refuses bad input, even if it would select no saga.
    async fn check(&self, client: &Client) -> Result<(), Failure> {
        let Self { definition, to, .. } = self;
        if self.ids.is_empty() && self.from.is_none() && !self.filter.is_set() && !self.dry_run {
            let next = "name their ids, or add --all, --from VERSION or a filter such as --status";
            return Err(Failure::usage("expected the sagas to move, but none are selected", next));
        }
        if self.from == Some(*to) {
            let what = format!("expected two versions, but --from and --to are both {to}");
            return Err(Failure::usage(what, "give the version that the sagas have now to --from"));
        }
        self.filter.check(self.dry_run)?;
        let admin = client.admin();
        // Without ids, this only checks the cluster's format.
        admin.migrate_sagas(&Migration::new(definition, *to), [""; 0]).await?;
        let newest = admin.saga_definition(definition).await?.version;
        let see =
            format!("`{}` shows the versions in use", command_in(client.namespace(), "saga ls", &[definition], ""));
        if let Some(unknown) = [Some(*to), self.from].into_iter().flatten().find(|version| *version > newest) {
            let what = format!("expected a version of {definition} up to {newest}, but got {unknown}");
            return Err(Failure::usage(what, format!("store a new version with `rail saga apply FILE`; {see}")));
        }
        match admin.saga_definition_version(definition, *to).await {
            Err(error) if error.reason() == Some(&Reason::SagaDefinitionNotFound) => {
                let what =
                    format!("expected a stored version of {definition}, but {to} was deleted with its last saga");
                Err(Failure::usage(what, format!("apply its file again, and migrate to that new version; {see}")))
            }
            stored => Ok(stored.map(drop)?),
        }
    }

    /// This may repeat a migration that a restore has lost, whose sagas are now in earlier states or have yet to start.
    async fn allow_for_restore(&self, client: &Client, recently_restored: bool) -> Result<(), Failure> {
        let (admin, migration) = (client.admin(), Migration::new(&self.definition, self.to));
        let can_miss = self.filter.reads_state() && !self.filter.is_for_ended();
        if can_miss && recently_restored {
            return Err(Failure::new(
                Exit::Conflict,
                "expected --all, --from or ids: the cluster was restored or recovered in the last 7 days, so a filter can miss sagas that \
                 the lost cluster had moved",
                "if the target suits every saga, use --all or --from; otherwise name the ids: for a lost migration those in your records, \
                 and for a new one those that `rail saga ls` or `rail saga stuck` lists",
            ));
        }
        // The server knows the newest version already.
        if !self.dry_run && admin.saga_definition(&self.definition).await?.version != self.to {
            admin.announce_migration(&migration.reason(self.reason.clone().unwrap_or_default())).await?;
        }
        Ok(())
    }

    /// Says what the report means, and what to do next.
    fn advise(&self, client: &Client, card: &MigrationCard) {
        let command = |verb, ids: &[&str], options: &str| {
            command_in(client.namespace(), verb, &[&[self.definition.as_str()], ids].concat(), options)
        };
        for saga in card.sagas.iter().filter(|saga| saga.missed_undos_omitted > 0) {
            let show = command("saga show", &[&saga.id], "--items STEP --payloads");
            let (id, more) = (&saga.id, saga.missed_undos_omitted);
            output::say(format!("{id} has missed {more} more undos than are listed; `{show}` shows its items"));
        }
        if self.dry_run && !card.missed_undos.is_empty() && !card.with_outputs {
            output::say("the outputs of the steps are left out: they need the permission `read`");
        }
        if card.has_refused(MigrationCause::MayRepeat) {
            output::say(
                "`may_repeat`: find out which of that work is done, then move the ids that you have checked with --allow-repeats",
            );
        }
        if !self.shared_inbox
            && [MigrationCause::MayRepeat, MigrationCause::Attempted].into_iter().any(|cause| card.has_refused(cause))
        {
            output::say(
                "if the workers of the old and the new queues share an inbox, say so with --shared-inbox, which counts unless a restore or a recovery has affected the saga",
            );
        }
        if card.has_refused(MigrationCause::BranchChanged) {
            output::say(
                "`branch_changed`: use --allow-branch-changes only if all changes are unrelated, including those of earlier migrations",
            );
        }
        if card.has_refused(MigrationCause::Leased) {
            output::say(match self.dry_run {
                true => {
                    "`leased` passes when the worker answers; without --dry-run, those sagas are retried for --wait"
                }
                false => {
                    "workers still hold the messages of the `leased` sagas: run this again, or with a longer --wait"
                }
            });
        }
        if !card.complete {
            output::say(
                "more sagas keep matching the selection: run this again. New sagas start with the newest version",
            );
        }
        if card.sagas.is_empty() {
            output::say("no unfinished saga of another version is selected");
        }
        if self.dry_run {
            output::say("this was a dry run: nothing was changed");
        } else if self.ids.is_empty() || card.ended > 0 || !card.missed_undos.is_empty() {
            let rehearse = command("saga migrate", &[], &format!("--to {} --all --dry-run", self.to));
            output::say(format!("sagas that have ended do not move; `{rehearse}` lists those that missed an undo"));
        }
    }
}

fn print(card: &MigrationCard, format: Format) -> Result<(), Failure> {
    output::card(format, card)?;
    // For people, the refusals and the missed undos follow as tables.
    if format == Format::Table && !card.refusals.is_empty() {
        output::print("\n")?;
        output::list(format, &card.refusals)?;
    }
    if format == Format::Table && !card.missed_undos.is_empty() {
        output::print("\n")?;
        output::list(format, &card.missed_undos)?;
    }
    Ok(())
}

/// A dry run ends as its migration would.
fn exit(card: &MigrationCard) -> Exit {
    if card.refused == 0 && card.not_found == 0 && card.complete {
        Exit::Ok
    } else if card.migrated > 0 {
        Exit::Partly
    } else if card.refused == 0 && card.not_found > 0 {
        Exit::NotFound
    } else {
        Exit::Conflict
    }
}
