//! Steps whose `key` would have no effect.

use ticketrail_client::command_line::command_in;
use ticketrail_client::{Client, Error, Reason};

use crate::output;
use crate::saga_file::SagaFile;
use crate::saga_file::table::SagaTable;
use crate::settings::has_key_by;
use crate::topology::{Action, Change};

/// Warns of each step with a `key` whose queue has no `key_by` once the `planned` changes are made.
pub(in crate::commands) async fn advise_of_keys(
    client: &Client,
    file: &SagaFile,
    planned: &[Change],
) -> Result<(), Error> {
    let table = SagaTable::of(&file.definition);
    let steps: Vec<_> = table.all_steps().filter(|step| !step.key.is_empty()).collect();
    for step in steps {
        match will_have_key_by(client, &step.queue, planned).await {
            Ok(true) => {}
            Ok(false) => output::say(format!(
                "{}: warning: the key of step {} is ignored, because queue {} has no key_by; set it in the queue's file, or with `{}`",
                file.origin,
                step.name,
                step.queue,
                command_in(client.namespace(), "queue update", &[&step.queue], "--key-by header:NAME")
            )),
            Err(error) if error.reason() == Some(&Reason::PermissionDenied) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn will_have_key_by(client: &Client, name: &str, planned: &[Change]) -> Result<bool, Error> {
    let mut by_default = None;
    for change in planned.iter().filter(|change| change.namespace == client.namespace()) {
        if let Action::SetNamespace { defaults, .. } = &change.action {
            by_default = Some(has_key_by(defaults));
        } else if let Action::CreateQueue { queue, settings } | Action::UpdateQueue { queue, settings } = &change.action
            && queue == name
            && settings.key_by.is_some()
        {
            return Ok(has_key_by(settings));
        }
    }
    let admin = client.admin();
    match admin.describe_queue(name).await {
        Err(error) if error.reason() == Some(&Reason::QueueNotFound) => match by_default {
            Some(by_default) => Ok(by_default),
            None => Ok(has_key_by(&admin.describe_namespace(client.namespace()).await?.defaults)),
        },
        queue => Ok(has_key_by(&queue?.settings)),
    }
}
