//! Says that sagas keep an older version of a definition that was just stored.

use ticketrail_client::command_line::command_in;
use ticketrail_client::saga::Phase;
use ticketrail_client::{Client, Error};

use crate::output;

/// How many pages of 1,000 sagas are counted in each phase. The server does not count them by version.
const PAGES: usize = 10;

/// Says how many unfinished sagas keep an older version, and how to move them. The definition is stored even if this look fails.
pub(in crate::commands) async fn advise_of_older(client: &Client, definition: &str) {
    match advice(client, definition).await {
        Ok(advice) => advice.into_iter().for_each(output::say),
        Err(error) => output::say(format!("{definition}: its sagas of older versions could not be counted: {error}")),
    }
}

async fn advice(client: &Client, definition: &str) -> Result<Option<String>, Error> {
    let info = client.admin().saga_definition(definition).await?;
    if info.version == 1 || info.unfinished == 0 {
        return Ok(None);
    }
    let (mut older, mut is_exact) = (0, true);
    for phase in [Phase::Running, Phase::Compensating] {
        let mut next = Some(String::new());
        for _ in 0..PAGES {
            let Some(token) = next else { break };
            let page = client.saga(definition).list().phase(phase).page_size(1_000).after(token).await?;
            older += page.sagas.iter().filter(|saga| saga.version < info.version).count();
            next = page.next;
        }
        is_exact &= next.is_none();
    }
    let sagas = match (older, is_exact) {
        (0, _) => return Ok(None),
        (1, true) => "1 unfinished saga keeps".to_owned(),
        (_, true) => format!("{older} unfinished sagas keep"),
        (_, false) => format!("at least {older} of {} unfinished sagas keep", info.unfinished),
    };
    let options = format!("--to {} --all --dry-run", info.version);
    let migrate = command_in(client.namespace(), "saga migrate", &[definition], &options);
    Ok(Some(format!("{definition}: {sagas} an older version; `{migrate}` shows which can move")))
}
