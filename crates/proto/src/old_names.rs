//! Deprecated names, so that programs written against commit f353e50a compile.
//! docs/how-to/upgrade-from-f353e50a.md lists them.

/// Each constant has today's value, so that a comparison with the reason of an error still holds.
pub(crate) mod reason {
    macro_rules! renamed {
        ($($old:ident => $new:ident,)+) => {$(
            #[doc = concat!("The old name of [`", stringify!($new), "`](crate::reason::", stringify!($new), ").")]
            #[deprecated = concat!("use `", stringify!($new), "`")]
            pub const $old: &str = crate::reason::$new;
        )+};
    }

    renamed! {
        FULL => QUEUE_FULL,
        SESSION_WINDOW => SESSION_WINDOW_FULL,
        SESSIONS_FULL => TOO_MANY_SESSIONS,
        REQUEST_IDS_FULL => TOO_MANY_REQUEST_IDS,
        QUEUES_FULL => TOO_MANY_QUEUES,
        NAMESPACES_FULL => TOO_MANY_NAMESPACES,
    }
}

/// The types have today's fields. A type with a `oneof` has a module too.
pub(crate) mod v1 {
    macro_rules! renamed {
        ($($old:ident => $new:ident $(with $old_module:ident => $new_module:ident::$oneof:ident)?,)+) => {$(
            #[doc = concat!("The old name of [`", stringify!($new), "`](crate::v1::", stringify!($new), ").")]
            #[deprecated = concat!("use `", stringify!($new), "`")]
            pub type $old = crate::v1::$new;
            $(
                #[doc = concat!("The old name of the module `", stringify!($new_module), "`.")]
                pub mod $old_module {
                    #[doc = concat!("The old path of `", stringify!($new_module), "::", stringify!($oneof), "`.")]
                    #[deprecated = concat!("use `", stringify!($new_module), "::", stringify!($oneof), "`")]
                    pub type $oneof = crate::v1::$new_module::$oneof;
                }
            )?
        )+};
    }

    renamed! {
        Commit => Position,
        DeadReason => DeadLetterReason,
        DedupKey => DedupRef,
        EnqueuePart => Enqueue,
        ExtendLease => Extend,
        Gone => NotFound,
        NewTime => Reschedule with new_time => reschedule::Available,
        Readied => Ready,
        SettlePart => Settlement with settle_part => settlement::Verdict,
        SettledPart => SettleResult with settled_part => settle_result::Outcome,
        Target => MessageRef with target => message_ref::Which,
    }
}
