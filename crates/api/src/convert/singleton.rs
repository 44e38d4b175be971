//! Singletons, and the fences of other requests.

use std::time::Duration;

use ticketrail_core::command::{AcquireSingleton, Fence, ReleaseSingleton, RenewSingleton, SingletonRef};
use ticketrail_core::query::SingletonInfo;
use ticketrail_core::{SingletonName, limits};
use ticketrail_proto::v1;

use super::field::{self, at_most, duration_of_ms, timestamp_of_ms};
use crate::status::FieldError;

/// A singleton, by its namespace and name.
pub(crate) fn singleton(in_namespace: String, name: String) -> Result<SingletonRef, FieldError> {
    Ok(SingletonRef { namespace: field::namespace(in_namespace)?, name: singleton_name("singleton", name)? })
}

fn singleton_name(at: &str, text: String) -> Result<String, FieldError> {
    let name = SingletonName::parse(text).map_err(|e| FieldError::new(at, e.to_string()))?;
    Ok(name.as_str().to_owned())
}

fn ttl(wire: &prost_types::Duration) -> Result<u64, FieldError> {
    field::duration_ms("ttl", wire, limits::SINGLETON_TTL_MIN_MS, limits::SINGLETON_TTL_MAX_MS)
}

/// An epoch that a holder has got.
fn epoch(at: &str, epoch: u64) -> Result<u64, FieldError> {
    if epoch == 0 {
        return Err(FieldError::new(at, "expected the epoch from AcquireSingleton, but got 0"));
    }
    Ok(epoch)
}

fn note(at: &str, note: Option<bytes::Bytes>) -> Result<Option<bytes::Bytes>, FieldError> {
    at_most(at, "bytes", note.as_ref().map_or(0, bytes::Bytes::len), limits::SINGLETON_NOTE_BYTES)?;
    Ok(note)
}

/// An acquire, and how long it waits for the holder.
pub(crate) fn acquire(request: v1::AcquireSingletonRequest) -> Result<(AcquireSingleton, Duration), FieldError> {
    let v1::AcquireSingletonRequest { request_id: _, namespace, singleton, holder, ttl, wait } = request;
    let acquire = AcquireSingleton {
        singleton: Some(self::singleton(namespace, singleton)?),
        holder: field::text("holder", holder, limits::FIELD_BYTES)?,
        ttl_ms: ttl.as_ref().map_or(Ok(limits::SINGLETON_TTL_DEFAULT_MS), self::ttl)?,
    };
    let wait_ms = match wait {
        Some(wait) => field::duration_ms("wait", &wait, 0, limits::WAIT_MAX_MS)?,
        None => limits::WAIT_DEFAULT_MS,
    };
    Ok((acquire, Duration::from_millis(wait_ms)))
}

/// A renewal.
pub(crate) fn renew(request: v1::RenewSingletonRequest) -> Result<RenewSingleton, FieldError> {
    let v1::RenewSingletonRequest { request_id: _, namespace, singleton, epoch, ttl, note } = request;
    Ok(RenewSingleton {
        singleton: Some(self::singleton(namespace, singleton)?),
        epoch: self::epoch("epoch", epoch)?,
        // 0: as before.
        ttl_ms: ttl.as_ref().map_or(Ok(0), self::ttl)?,
        note: self::note("note", note)?,
    })
}

/// A release, by the holder or by an operator.
pub(crate) fn release(request: v1::ReleaseSingletonRequest) -> Result<ReleaseSingleton, FieldError> {
    let v1::ReleaseSingletonRequest { request_id: _, namespace, singleton, epoch, reason, forget } = request;
    let singleton = Some(self::singleton(namespace, singleton)?);
    let reason = field::text("reason", reason, limits::NOTE_BYTES)?;
    if epoch == 0 && reason.is_empty() {
        let why = "expected the epoch of the holder, or why the singleton is taken from it, but got neither";
        return Err(FieldError::new("reason", why));
    }
    Ok(ReleaseSingleton { singleton, epoch, reason, forget })
}

/// The fences of a request in this namespace, from the field `{at}fences`. `None`: such a request has no namespace.
pub(crate) fn fences(at: &str, namespace: Option<&str>, wire: Vec<v1::Fence>) -> Result<Vec<Fence>, FieldError> {
    if wire.is_empty() {
        return Ok(Vec::new());
    }
    at_most(format_args!("{at}fences"), "items", wire.len(), limits::FENCES)?;
    let mut expected = namespace.map(|name| field::namespace(name.to_owned())).transpose()?;
    let mut fences = Vec::with_capacity(wire.len());
    for (number, v1::Fence { namespace, singleton, epoch, note }) in wire.into_iter().enumerate() {
        let at = |name: &str| format!("{at}fences[{number}].{name}");
        let namespace = match &expected {
            Some(expected) if namespace.is_empty() => expected.clone(),
            Some(_) | None => {
                field::namespace(namespace).map_err(|error| FieldError { field: at("namespace"), ..error })?
            }
        };
        let expected = expected.get_or_insert_with(|| namespace.clone());
        if *expected != namespace {
            let reason = format!("expected {expected:?}, that of the request, but got {namespace:?}");
            return Err(FieldError::new(at("namespace"), reason));
        }
        fences.push(Fence {
            singleton: SingletonRef { namespace, name: singleton_name(&at("singleton"), singleton)? },
            epoch: self::epoch(&at("epoch"), epoch)?,
            note: self::note(&at("note"), note)?,
        });
    }
    Ok(fences)
}

/// A singleton in protobuf.
pub(crate) fn singleton_info(info: SingletonInfo) -> v1::SingletonInfo {
    let SingletonInfo { name, holder, epoch, acquired_at, remaining_ms, note } = info;
    v1::SingletonInfo {
        namespace: name.namespace,
        name: name.name,
        holder,
        epoch,
        acquired_at: Some(timestamp_of_ms(acquired_at.0)),
        lease_remaining: (remaining_ms > 0).then(|| duration_of_ms(remaining_ms)),
        note,
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_core::Timestamp;

    use super::*;

    fn seconds(seconds: i64) -> Option<prost_types::Duration> {
        Some(prost_types::Duration { seconds, nanos: 0 })
    }

    fn relay() -> SingletonRef {
        SingletonRef { namespace: "default".into(), name: "relay".into() }
    }

    #[test]
    fn a_lease_lasts_15_seconds_and_an_acquire_waits_for_10() {
        let asked = v1::AcquireSingletonRequest { singleton: "relay".into(), ..Default::default() };
        let (acquire, wait) = acquire(asked).unwrap();
        assert_eq!((acquire.singleton, acquire.ttl_ms, wait), (Some(relay()), 15_000, Duration::from_secs(10)));
    }

    #[test]
    fn each_limit_is_refused_by_field() {
        let acquire = |change: fn(&mut v1::AcquireSingletonRequest)| {
            let mut wire = v1::AcquireSingletonRequest { singleton: "relay".into(), ..Default::default() };
            change(&mut wire);
            self::acquire(wire).map(drop)
        };
        let renew = |change: fn(&mut v1::RenewSingletonRequest)| {
            let mut wire = v1::RenewSingletonRequest { singleton: "relay".into(), epoch: 1, ..Default::default() };
            change(&mut wire);
            self::renew(wire).map(drop)
        };
        let release = |epoch, reason: &str| {
            let wire = v1::ReleaseSingletonRequest {
                singleton: "relay".into(),
                epoch,
                reason: reason.into(),
                ..Default::default()
            };
            self::release(wire).map(drop)
        };
        for (result, field, says) in [
            (acquire(|wire| wire.singleton = String::new()), "singleton", "1 to 200 bytes"),
            (acquire(|wire| wire.namespace = "a b".into()), "namespace", "' '"),
            (acquire(|wire| wire.holder = "h".repeat(257)), "holder", "257"),
            (acquire(|wire| wire.ttl = seconds(0)), "ttl", "expected 1 s to 1 h, but got 0 s"),
            (acquire(|wire| wire.ttl = seconds(3_601)), "ttl", "3601 s"),
            (acquire(|wire| wire.wait = seconds(61)), "wait", "61 s"),
            (renew(|wire| wire.epoch = 0), "epoch", "but got 0"),
            (renew(|wire| wire.ttl = seconds(0)), "ttl", "0 s"),
            (renew(|wire| wire.note = Some(vec![0; (16 << 10) + 1].into())), "note", "16385"),
            (release(0, ""), "reason", "but got neither"),
            (release(0, &"r".repeat(513)), "reason", "513"),
        ] {
            let error = result.unwrap_err();
            assert_eq!(error.field, field);
            assert!(error.reason.contains(says), "{field}: {}", error.reason);
        }
        assert_eq!((release(1, ""), release(0, "it hangs")), (Ok(()), Ok(())));
    }

    #[test]
    fn a_fence_is_in_the_namespace_of_its_request() {
        let fence = |namespace: &str, epoch| v1::Fence {
            namespace: namespace.into(),
            singleton: "relay".into(),
            epoch,
            note: None,
        };
        let read = |request, wire| {
            let fences = fences("start.", request, wire)?;
            Ok::<_, FieldError>(fences.into_iter().map(|fence| fence.singleton.namespace).collect::<Vec<_>>())
        };
        assert_eq!(read(Some("shop"), vec![fence("", 1), fence("shop", 2)]).unwrap(), ["shop", "shop"]);
        assert_eq!(read(Some(""), vec![fence("default", 1)]).unwrap(), ["default"]);
        assert_eq!(read(None, vec![fence("shop", 1)]).unwrap(), ["shop"]);
        assert_eq!(read(None, vec![fence("", 1)]).unwrap(), ["default"]);
        for (request, wire, field) in [
            (Some(""), vec![fence("shop", 1)], "start.fences[0].namespace"),
            (None, vec![fence("shop", 1), fence("mall", 1)], "start.fences[1].namespace"),
            (None, vec![fence("a b", 1)], "start.fences[0].namespace"),
            (None, vec![fence("", 1), fence("", 0)], "start.fences[1].epoch"),
            (None, vec![fence("", 1); 5], "start.fences"),
        ] {
            assert_eq!(read(request, wire).unwrap_err().field, field);
        }
    }

    #[test]
    fn a_free_singleton_has_no_lease() {
        let info = |remaining_ms| SingletonInfo {
            name: relay(),
            holder: "ann".into(),
            epoch: 7,
            acquired_at: Timestamp(1_000),
            remaining_ms,
            note: "at 9".into(),
        };
        let held = singleton_info(info(2_000));
        assert_eq!((held.epoch, held.lease_remaining, &held.note[..]), (7, seconds(2), &b"at 9"[..]));
        assert_eq!(singleton_info(info(0)).lease_remaining, None);
    }
}
