//! Decodes the records of the applied state. Each is defined beside the code that uses it, and its field numbers never change.

use bytes::Bytes;

use crate::fault::{Fault, broken};

/// Decodes a record; a fault if the bytes are not one.
pub(crate) fn decode<R: prost::Message + Default>(what: &'static str, key: &[u8], bytes: Bytes) -> Result<R, Fault> {
    R::decode(bytes).map_err(|e| broken(what, key, e.to_string()))
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use prost::Message as _;
    use prost::encoding::{DecodeContext, WireType, encode_key};

    use crate::command::Command;
    use crate::entry::Request;
    use crate::queue::settle::{Settle, Verdict};
    use crate::reply::{
        Answered, Enqueued, First, Rejection, RejectionRecord, Reply, SagaOutcome, SagaResult, SettleOutcome,
        SettleResult,
    };
    use crate::saga::change::{SagaChange, SagaVerb};
    use crate::schedule::settings::ScheduleSettings;
    use crate::schedule::target::ScheduleTarget;

    /// Compares the variants of a oneof with those that its message reads.
    macro_rules! check {
        ($oneof:ty, $message:ty, $field:ident) => {
            for tag in 1..200 {
                let known = catch_unwind(|| {
                    let (mut variant, mut empty) = (None, &[0u8][..]);
                    <$oneof>::merge(&mut variant, tag, WireType::LengthDelimited, &mut empty, DecodeContext::default())
                });
                let mut bytes = Vec::new();
                encode_key(tag, WireType::LengthDelimited, &mut bytes);
                bytes.push(0);
                let read = <$message>::decode(bytes.as_slice()).is_ok_and(|message| message.$field.is_some());
                assert_eq!(read, known.is_ok(), "{} {tag}", stringify!($oneof));
            }
        };
    }

    /// A message lists the tags of its oneof a second time. A variant that is missing there is written, but read as nothing.
    #[test]
    fn every_variant_is_read_back() {
        check!(Command, Request, command);
        check!(Answered, Reply, answered);
        check!(Rejection, RejectionRecord, rejection);
        check!(Verdict, Settle, verdict);
        check!(SettleOutcome, SettleResult, outcome);
        check!(First, Enqueued, first);
        check!(SagaVerb, SagaChange, verb);
        check!(SagaOutcome, SagaResult, outcome);
        check!(ScheduleTarget, ScheduleSettings, target);
    }
}
