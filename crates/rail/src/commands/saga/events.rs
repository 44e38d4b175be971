//! What a new version of a definition means for the queue that has brought its events.

use ticketrail_client::{Client, Error, Reason};

use crate::output;
use crate::saga_file::SagaFile;
use crate::saga_file::table::SagaTable;

/// Says what becomes of that queue, if the file no longer names it.
pub(in crate::commands) async fn advise_of_events(client: &Client, file: &SagaFile) -> Result<(), Error> {
    let (admin, name) = (client.admin(), file.definition.name());
    let stored = match admin.saga_definition(name).await {
        Err(error) if matches!(error.reason(), Some(Reason::SagaDefinitionNotFound | Reason::PermissionDenied)) => {
            return Ok(());
        }
        stored => stored?,
    };
    let [before, after] = [&stored.definition, &file.definition].map(|it| SagaTable::of(it).events.map(|it| it.queue));
    let Some(queue) = before.filter(|before| Some(before) != after.as_ref()) else { return Ok(()) };
    let sagas = format!("{name}'s unfinished sagas ({})", stored.unfinished);
    let what = if stored.unfinished == 0 {
        format!("the cluster will no longer take the events in {queue}")
    } else {
        format!("the events in {queue} are taken until {sagas} have ended; keep its subscriptions until then")
    };
    output::say(format!("{}: {what}", file.origin));
    if let Some(next) = after {
        output::say(format!(
            "{}: events must arrive in {next} from now on; subscribe it wherever {queue} is subscribed",
            file.origin
        ));
    }
    Ok(())
}
