//! What clients are told of rejections that are about singletons.

use ticketrail_core::command::SingletonRef;
use ticketrail_core::reply::{LimitReached, SingletonHeld, SingletonLost};
use ticketrail_proto::reason;
use tonic::Code;

use super::{Refusal, argument};

impl Refusal {
    fn of_singleton(self, SingletonRef { namespace, name }: &SingletonRef) -> Self {
        self.with("namespace", namespace).with("singleton", name)
    }
}

/// Another holder has it.
pub(super) fn held(held: &SingletonHeld) -> Refusal {
    let SingletonHeld { singleton, holder, epoch, remaining_ms } = held;
    let text = format!(
        "expected singleton {:?} to be free, but {holder:?} holds it under epoch {epoch}, for {remaining_ms} ms more unless it \
         renews its lease; wait longer, or release it with `rail singleton release {}`",
        singleton.name,
        argument(&singleton.namespace, &singleton.name)
    );
    Refusal::new(Code::FailedPrecondition, reason::SINGLETON_HELD, text)
        .of_singleton(singleton)
        .with("holder", holder)
        .with("epoch", epoch)
        .with("remaining_ms", remaining_ms)
}

/// Its holder has lost it.
pub(super) fn lost(lost: &SingletonLost) -> Refusal {
    let SingletonLost { singleton, epoch, current } = lost;
    let name = &singleton.name;
    let found = match *current {
        0 => "there is no such singleton".to_owned(),
        current if current == *epoch => "its lease is over".to_owned(),
        current => format!("the current one is {current}"),
    };
    let text = if *epoch > *current && *current > 0 {
        format!(
            "expected an epoch that singleton {name:?} has given, but {epoch} is none: {found}; take the epoch from the answer to your \
             AcquireSingleton, or acquire the singleton first"
        )
    } else {
        format!(
            "expected a holder of singleton {name:?}, but epoch {epoch} has lost it: {found}; stop this work, and acquire the \
             singleton again"
        )
    };
    Refusal::new(Code::FailedPrecondition, reason::SINGLETON_LOST, text)
        .of_singleton(singleton)
        .with("epoch", epoch)
        .with("current_epoch", current)
}

/// There is no such singleton.
pub(super) fn not_found(singleton: &SingletonRef) -> Refusal {
    let SingletonRef { namespace, name } = singleton;
    let text = format!(
        "expected a singleton {name:?} in namespace {namespace:?}, but there is none: it was never acquired, or is forgotten; \
         `rail singleton ls` lists them"
    );
    Refusal::new(Code::NotFound, reason::SINGLETON_NOT_FOUND, text).of_singleton(singleton)
}

/// There are as many as there may be.
pub(super) fn full(LimitReached { limit }: &LimitReached) -> Refusal {
    let text = format!(
        "expected fewer than {limit} singletons in all namespaces, but that limit is reached; forget some with `rail singleton release --forget`"
    );
    Refusal::new(Code::FailedPrecondition, reason::TOO_MANY_SINGLETONS, text).with("limit", limit)
}
