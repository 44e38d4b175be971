//! `rail saga show`.

use clap::Args;
use ticketrail_client::Client;

use super::{Which, list};
use crate::clock;
use crate::exit::Failure;
use crate::output::{self, Format};
use crate::view::saga::SagaCard;
use crate::view::saga_step::ItemLine;
use crate::view::saga_waits::Around;

#[derive(Debug, Args)]
pub(super) struct Show {
    /// The definition; optional
    #[arg(value_name = "DEFINITION")]
    first: String,
    /// The saga's id, such as an order number; without a definition also a search key
    id: Option<String>,
    /// The shadow with this id
    #[arg(long)]
    shadow: bool,
    /// Also show the input, the headers, and the outputs, progress and stack traces of the steps
    #[arg(long)]
    payloads: bool,
    /// List the items of this step with `each` instead
    #[arg(long, value_name = "STEP")]
    items: Option<String>,
    /// With --items: the index of the first item
    #[arg(long, requires = "items", default_value_t = 0, value_name = "INDEX")]
    from: u32,
    /// With --items: the maximum number of items
    #[arg(long, requires = "items", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000), value_name = "N")]
    limit: u32,
}

pub(super) async fn run(client: &Client, args: Show, format: Format) -> Result<(), Failure> {
    let which = match &args.id {
        Some(id) => Which { definition: args.first.clone(), id: id.clone(), shadow: args.shadow },
        None => match list::find(client, &args.first, format).await? {
            Some(info) => Which { definition: info.key.definition, id: info.key.id, shadow: info.shadow },
            None => return Ok(()),
        },
    };
    if let Some(step) = &args.items {
        return items(client, &which, step, &args, format).await;
    }
    let get = which.of(client).get(&which.id);
    let saga = if args.payloads { get.with_payloads() } else { get }.await?;
    let card = SagaCard::new(&saga, &Around::of(client, &saga).await?, args.payloads, clock::wall());
    output::card(format, &card)?;
    // For people, its steps and its timeline follow as tables.
    if format == Format::Table {
        output::print("\n")?;
        output::list(format, &card.steps)?;
        output::print("\n")?;
        output::list(format, &card.events)?;
    }
    Ok(())
}

/// Lists the steps of some items of `step`.
async fn items(client: &Client, which: &Which, step: &str, args: &Show, format: Format) -> Result<(), Failure> {
    let saga = which.of(client).get(&which.id).await?;
    let around = Around::of_definition(client, &saga).await?;
    let lists: Vec<&str> = around.steps.iter().filter(|it| it.each.is_some()).map(|it| it.step.as_str()).collect();
    if !lists.contains(&step) {
        let next = if lists.is_empty() {
            "this saga has none".to_owned()
        } else {
            format!("name one of: {}", lists.join(", "))
        };
        return Err(Failure::usage(format!("expected a step with `each`, but got {step:?}"), next));
    }
    let (mut lines, mut left, mut next) = (Vec::new(), args.limit, Some(args.from));
    while let Some(from) = next.filter(|_| left > 0) {
        let call = which.of(client).items(&which.id, step).from_index(from).page_size(left);
        let page = if args.payloads { call.with_payloads() } else { call }.await?;
        lines.extend(page.items.iter().flat_map(|item| ItemLine::each(item, args.payloads)));
        left = left.saturating_sub(page.items.len().try_into().unwrap_or(u32::MAX));
        next = page.next;
    }
    output::list(format, &lines)?;
    match (next, saga.step(step)) {
        (Some(next), _) => output::say(format!("there are more: --from {next} shows them")),
        (None, Some(each)) if lines.is_empty() => output::say(match &each.items {
            Some(items) => format!("{step} has {} items", items.count),
            None => format!("{step} has no items: it is {}", each.state.as_str()),
        }),
        (None, _) => {}
    }
    Ok(())
}
