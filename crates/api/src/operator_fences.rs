//! Fences on an operator's change. They come in the metadata, because the SDK does not know which changes they cover.

use ticketrail_core::command::{CreateTopic, Fence, Subscribe};
use ticketrail_core::{Command, limits};
use ticketrail_node::Handle;
use ticketrail_proto::{metadata, v1};
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};

use crate::convert::{field, singleton};
use crate::status::FieldError;

/// The length of a cluster id, in hexadecimal digits.
const ID_DIGITS: usize = 32;

/// The values of [`metadata::FENCE`] in a request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Fences(Vec<MetadataValue<Ascii>>);

impl Fences {
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        Self(request.metadata().get_all(metadata::FENCE).iter().cloned().collect())
    }

    /// The fences that must hold for these commands.
    pub(crate) fn on(&self, commands: &[Command], handle: &Handle) -> Result<Vec<Fence>, FieldError> {
        if self.0.is_empty() || !commands.iter().any(is_covered) {
            return Ok(Vec::new());
        }
        read(&self.0, &base16ct::lower::encode_string(&handle.status().cluster_id))
    }
}

/// Whether the command deletes or sends messages, or deletes sagas. No release has fenced anything else, so a script may restore
/// settings, cancel its redrive or end its subscription after it has lost its singleton.
fn is_covered(command: &Command) -> bool {
    matches!(
        command,
        Command::PurgeQueue(_)
            | Command::DeleteQueue(_)
            | Command::StartRedrive(_)
            | Command::CreateTopic(CreateTopic { retention: Some(_), .. })
            | Command::DeleteTopic(_)
            | Command::Subscribe(Subscribe { from: Some(_), .. })
            | Command::StartReplay(_)
            | Command::TriggerSchedule(_)
            | Command::DeleteSaga(_)
    )
}

/// Reads the values of [`metadata::FENCE`], and leaves out the fences of other clusters.
fn read(values: &[MetadataValue<Ascii>], cluster_id: &str) -> Result<Vec<Fence>, FieldError> {
    let wrong = |got: &str| {
        let reason = format!("expected a namespace, a singleton, an epoch and at most a cluster id, but got {got:?}");
        FieldError::new(metadata::FENCE, reason)
    };
    let is_id = |word: &str| word.len() == ID_DIGITS && word.bytes().all(|digit| digit.is_ascii_hexdigit());
    let mut fences = Vec::new();
    for value in values {
        for text in String::from_utf8_lossy(value.as_bytes()).split(',') {
            let words: Vec<&str> = text.split_whitespace().collect();
            let (namespace, singleton, epoch) = match words[..] {
                [_, _, _, cluster] if !is_id(cluster) => return Err(wrong(text)),
                [_, _, _, cluster] if !cluster.eq_ignore_ascii_case(cluster_id) => continue,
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

    fn epochs(text: &str) -> Result<Vec<u64>, String> {
        let fences = read(&[text.parse().expect("ASCII")], &"c1".repeat(16)).map_err(|error| error.field)?;
        Ok(fences.iter().map(|fence| fence.epoch).collect())
    }

    #[test]
    fn fences_of_other_clusters_are_left_out_and_malformed_ones_refused() {
        let (own, other) = ("C1".repeat(16), "c2".repeat(16));
        assert_eq!(epochs(&format!("shop a 1, shop b 2 {own},mall c 3 {other}")), Ok(vec![1, 2]));
        for text in
            ["", "a:1", "shop a 1 unknown", "shop a x", "shop a 0", "shop a%20b 1", "s a 1,s b 1,s c 1,s d 1,s e 1"]
        {
            assert_eq!(epochs(text), Err(metadata::FENCE.to_owned()), "{text}");
        }
    }
}
