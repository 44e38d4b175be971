//! Fences on an operator's change. They come in the metadata, because the SDK does not know which changes they cover.

use ticketrail_core::command::{CreateTopic, Fence, ReleaseSingleton, Subscribe};
use ticketrail_core::{Command, limits};
use ticketrail_proto::{metadata, v1};
use tonic::metadata::{Ascii, MetadataValue};

use crate::convert::{field, singleton};
use crate::status::FieldError;

/// Whether the command deletes or sends messages, or ends something that sends them. Settings and pauses are not covered: a
/// released script may restore those after it has lost its singleton.
pub(crate) fn covers(command: &Command) -> bool {
    matches!(
        command,
        Command::PurgeQueue(_)
            | Command::DeleteQueue(_)
            | Command::StartRedrive(_)
            | Command::CancelRedrive(_)
            | Command::CreateTopic(CreateTopic { retention: Some(_), .. })
            | Command::DeleteTopic(_)
            | Command::Subscribe(Subscribe { from: Some(_), .. })
            | Command::Unsubscribe(_)
            | Command::StartReplay(_)
            | Command::CancelReplay(_)
            | Command::TriggerSchedule(_)
            | Command::DeleteSchedule(_)
            | Command::DeleteSaga(_)
            | Command::ReleaseSingleton(ReleaseSingleton { epoch: 0, .. })
    )
}

/// Reads the values of [`metadata::FENCE`], and leaves out the fences of other clusters.
pub(crate) fn read(values: &[MetadataValue<Ascii>], cluster_id: &str) -> Result<Vec<Fence>, FieldError> {
    let wrong = |got: &str| {
        FieldError::new(metadata::FENCE, format!("expected a namespace, a singleton and an epoch, but got {got:?}"))
    };
    let mut fences = Vec::new();
    for value in values {
        for text in String::from_utf8_lossy(value.as_bytes()).split(',') {
            let words: Vec<&str> = text.split_whitespace().collect();
            let (namespace, singleton, epoch) = match words[..] {
                [_, _, _, cluster] if cluster != cluster_id => continue,
                [namespace, singleton, epoch] | [namespace, singleton, epoch, _] => (namespace, singleton, epoch),
                _ => return Err(wrong(text)),
            };
            let epoch = epoch.parse().map_err(|_| wrong(text))?;
            let wire = v1::Fence { namespace: namespace.into(), singleton: singleton.into(), epoch, note: None };
            let in_metadata = |error| FieldError { field: metadata::FENCE.to_owned(), ..error };
            fences.extend(singleton::fences("", None, vec![wire]).map_err(in_metadata)?);
        }
    }
    field::at_most(metadata::FENCE, "fences", fences.len(), limits::FENCES)?;
    Ok(fences)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(text: &'static str) -> Result<Vec<u64>, String> {
        let fences = read(&[MetadataValue::from_static(text)], "c1").map_err(|error| error.field)?;
        Ok(fences.iter().map(|fence| fence.epoch).collect())
    }

    #[test]
    fn fences_of_other_clusters_are_left_out_and_malformed_ones_refused() {
        assert_eq!(epochs("shop a 1, shop b 2 c1,mall c 3 c2"), Ok(vec![1, 2]));
        for text in ["", "a:1", "shop a x", "shop a 0", "shop a%20b 1", "s a 1,s b 1,s c 1,s d 1,s e 1"] {
            assert_eq!(epochs(text), Err(metadata::FENCE.to_owned()), "{text}");
        }
    }
}
