//! Bugs to plant, one at a time, to show that the tests would catch them.
//!
//! Each bug is in the code at a place where it could have been made, behind [`is_planted`]. Without the feature
//! `planted` that is `false` at compile time. The feature is for a build of its own: it does not compile without debug
//! assertions, so no release can contain it.

#[cfg(all(feature = "planted", not(debug_assertions)))]
compile_error!("expected debug assertions with the feature `planted`: it is for tests, never for a release");

/// Declares the bugs: variant, name, effect.
macro_rules! bugs {
    ($($bug:ident $name:literal $about:literal,)+) => {
        /// A bug to plant.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Bug {
            $(#[doc = $about] $bug,)+
        }

        impl Bug {
            /// All of them.
            pub const ALL: &'static [Bug] = &[$(Bug::$bug),+];

            /// Its name, as commands take it.
            pub fn name(self) -> &'static str {
                match self { $(Bug::$bug => $name,)+ }
            }

            /// Its effect.
            pub fn about(self) -> &'static str {
                match self { $(Bug::$bug => $about,)+ }
            }
        }
    };
}

bugs! {
    // In `core`.
    AcceptExpiredToken "accept-expired-token" "an expired lease still settles, until an entry has ended it",
    AcceptOldToken "accept-old-token" "the token of an earlier lease settles the next one",
    KeepReceiveCount "keep-receive-count" "a lease granted after an expiry does not raise the receive count",
    DeadLetterLate "dead-letter-late" "a message is dead-lettered after one failure too many",
    AckUndone "ack-undone" "the ack of a message that was delivered before is answered, and the message stays",
    ChildLost "child-lost" "the enqueues of one commit in eight are delayed for a year",
    RepeatRunsAgain "repeat-runs-again" "a repeated request is carried out again",
    EarlyTimer "early-timer" "delayed messages are ready up to a second and a half early",
    ExtensionForgotten "extension-forgotten" "an extended lease ends at its first deadline",
    ReleaseCounts "release-counts" "a released message counts as failed",
    LeaseClockJumps "lease-clock-jumps" "a change of leader moves the lease clock as far as cluster time",
    PriorityUpsideDown "priority-upside-down" "the lowest priority is served first",
    GroupForgotten "group-forgotten" "every message that joins a group is its head",
    DedupForgotten "dedup-forgotten" "a dedup id is forgotten when its message ends",
    ExpiredDelivered "expired-delivered" "a receive delivers messages whose time to live is over",
    CancelUndone "cancel-undone" "a cancel of a delayed message is answered, and the message stays",
    AutoAckKept "auto-ack-kept" "a message received with auto-ack stays leased, and comes again",
    CopyLost "copy-lost" "one event in eight does not come to its last subscription",
    // In `core`, in sagas: see `OF_SAGAS`.
    CancelAfterEnd "cancel-after-end" "a completed saga can be cancelled",
    UndoUnordered "undo-unordered" "all undos of a saga start at once",
    UnknownNotUndone "unknown-not-undone" "a step that ended without an answer is not undone",
    PivotCancelled "pivot-cancelled" "a saga can be cancelled while a worker has its pivot",
    PurgeUnheard "purge-unheard" "a saga does not hear that the message of a step was purged",
    AckMovesLater "ack-moves-later" "an ack ends the step, but sends nothing: the next event of the saga does",
    SkippedUndone "skipped-undone" "a step that was skipped is undone",
    ConditionErrorSkips "condition-error-skips" "an error in a condition skips the step",
    ItemNotUndone "item-not-undone" "the last item of a list is not undone",
    DoubtNotUndone "doubt-not-undone" "an optional step that ended without an answer is not undone while the saga runs",
    ConditionByReplica "condition-by-replica" "a replica remembers what a step's condition came to, and answers the same for the next saga",
    // In `core`, in bounds, dead letters and singletons: see `OF_SCRIPTS`.
    OneOverBound "one-over-bound" "a full queue takes one more message, or one more byte",
    RedriveTwice "redrive-twice" "a redrive also takes messages that came after its start",
    CauseKept "cause-kept" "a dead letter that leaves its queue is still counted there",
    AcceptOldEpoch "accept-old-epoch" "a fence of an old epoch passes while another holder has the singleton",
    // In `core`, in dependencies: see `OF_DEPENDENCIES`.
    SlotsLeak "slots-leak" "a deleted queue keeps its slots of a dependency",
    OldLeaseCloses "old-lease-closes" "the ack of a lease from before the outage closes a breaker",
    // In `core`, in keys: see `OF_KEYS`.
    KeySlotKept "key-slot-kept" "an expired lease keeps its slot of its key",
    KeyForgottenEarly "key-forgotten-early" "a key without messages is forgotten before its credit is full",
    SecondTurn "second-turn" "a key that moves to the end of the line also keeps its old turn",
    OfferedSurvivesPurge "offered-survives-purge" "a purged queue still counts what its keys offered",
    KeyHoldLifted "key-hold-lifted" "the ack of an earlier lease ends the hold of a key",
    UndoAmongSteps "undo-among-steps" "an undo waits behind the new steps of its queue",
    LaterStepCostsTurn "later-step-costs-turn" "a key that is served out of line loses its place in the line",
    StarvingUnordered "starving-unordered" "of several starving queues, the first that a receive names always goes first",
    // In `core`, in topics with a retention: see `OF_RETENTION`.
    LiveTooEarly "live-too-early" "a subscription goes live without the events that were published while it caught up",
    MissedUncounted "missed-uncounted" "a cursor passes over removed events without counting them",
    RoomUnheard "room-unheard" "a cursor that waits for room is not woken when its queue is emptied at once",
    WaitRepeatsCopy "wait-repeats-copy" "a cursor that has waited for room copies its last event again",
    GapHidden "gap-hidden" "a range from a time begins with the oldest kept event, and reports no gap",
    // In `core`, in the events of sagas: see `OF_EVENTS`.
    EarlySignalLost "early-signal-lost" "a signal that comes before its saga's start is acked",
    HistoryStartsSaga "history-starts-saga" "a replayed event starts a saga",
    // In `core`, in a restore: see `OF_RESTORES`.
    NumberReused "number-reused" "a restore derives its numbers from the backup alone, so a second one issues them again",
    MarkIgnored "mark-ignored" "a marked saga compensates like any other",
    BegunPivotUnmarked "begun-pivot-unmarked" "a restore does not mark a saga whose pivot a worker has received",
    OpenStepKept "open-step-kept" "a message that was open at a restore is delivered before the checks are answered",
    CheckNotAwaited "check-not-awaited" "a marked saga starts steps while its checks are open",
    ItemsUnchecked "items-unchecked" "the steps of items get no checks",
    PlainAckProves "plain-ack-proves" "the ack of a worker without an inbox counts as proof",
    FailedCheckProves "failed-check-proves" "a check that no inbox has answered counts as proof",
    AnyRetryVouches "any-retry-vouches" "the retry of any halt vouches for the steps without proof",
    UndoneRetried "undone-retried" "a retry continues a saga that the lost cluster has undone",
    LostStepsKept "lost-steps-kept" "steps that only the lost cluster has reached are not undone",
    FallbackKept "fallback-kept" "a skipped step that the lost cluster may have carried out is not undone",
    SilenceUndoes "silence-undoes" "a marked saga undoes an optional step that no worker has answered",
    CancelHidden "cancel-hidden" "stuck steps keep showing the first cause of a halt",
    LateUndoCompensates "late-undo-compensates" "a saga compensates when the undo of its skipped fallback is overdue",
    ChildUnmarked "child-unmarked" "a saga that a repeated commit starts is not marked",
    // In `core`, in the branches of a marked saga: see `OF_LOST_TAILS`.
    BranchUnasked "branch-unasked" "a step that may have ended otherwise in the lost cluster decides a payment",
    AckUnchecked "ack-unchecked" "a step's inbox is trusted to know of an undo that another worker has run",
    PlainOutputSure "plain-output-sure" "a worker without an inbox is trusted to repeat its output",
    SkippedStepProves "skipped-step-proves" "`no_effect` counts as proof for a step that the lost cluster may have skipped",
    UndoneOptionPasses "undone-option-passes" "a saga goes on unasked without an optional step that the lost cluster has undone",
    // In `core`, in migrations: see `OF_MIGRATIONS`.
    SetKeepsNumbers "set-keeps-numbers" "a migration does not renumber the steps that ended without an answer",
    OutputKeepsNumber "output-keeps-number" "a migration leaves the output of a step under its old number",
    TimerKeepsNumber "timer-keeps-number" "a migration leaves the timers of a step under its old number",
    MovedForgetsLease "moved-forgets-lease" "a message that a migration moves forgets that it was leased",
    // In `core`, where a saga starts.
    ResentUnmarked "resent-unmarked" "the saga of a start that is resent after a restore is not marked",
    // In `core`, where an event is copied.
    SagaEventShed "saga-event-shed" "a full queue that feeds a saga drops events to make room",
    // In `node`, between Raft and its log.
    VoteNotSynced "vote-not-synced" "a vote is answered before it is durable",
    AnswerBeforeSync "answer-before-sync" "entries count as appended before they are durable",
    // In `storage`.
    SnapshotWithoutSessions "snapshot-without-sessions" "a snapshot lacks the outcomes of requests",
    SnapshotLacksRecords "snapshot-lacks-records" "a snapshot lacks one record in fifty",
    // In `node`.
    DoubtForgotten "doubt-forgotten" "a request that may be in the log is proposed again without its id",
    ReadWithoutIndex "read-without-index" "a leader answers reads without asking whether it still leads",
    RunsForgotten "runs-forgotten" "a run that starts late reckons the next one from now, so runs in between are left out",
    WallClockLeads "wall-clock-leads" "a new leader begins its time with its own wall clock alone",
    OutageCounts "outage-counts" "the lease clock runs on while a leader keeps its term and can commit nothing",
    UnappliedArchived "unapplied-archived" "an archiver also gets the entries that the node has not applied",
    // In `archive`, which has a switch of its own.
    GapCrossed "gap-crossed" "an archive counts the times after a gap as restorable from the base before it",
    // In the participants of `tests/lost_tail`: see `OF_LOST_TAILS`.
    CheckRunsHandler "check-runs-handler" "a participant answers a check by running its step again",
    ChecksUnasked "checks-unasked" "a participant with an inbox does not ask for checks",
    // In the participants of the simulation.
    UndoUnrecorded "undo-unrecorded" "an undo that finds nothing to undo records nothing, so the step can still come",
}

impl Bug {
    /// The bugs of sagas. Their histories catch these, in `tests/sagas`.
    pub const OF_SAGAS: &'static [Bug] = &[
        Bug::CancelAfterEnd,
        Bug::UndoUnordered,
        Bug::UnknownNotUndone,
        Bug::PivotCancelled,
        Bug::PurgeUnheard,
        Bug::AckMovesLater,
        Bug::SkippedUndone,
        Bug::ConditionErrorSkips,
        Bug::ItemNotUndone,
        Bug::DoubtNotUndone,
        Bug::ConditionByReplica,
    ];

    /// The bugs of bounds, dead letters and singletons. A golden script catches each: see `tests/golden.rs`.
    pub const OF_SCRIPTS: &'static [Bug] = &[Bug::OneOverBound, Bug::RedriveTwice, Bug::CauseKept, Bug::AcceptOldEpoch];
    /// The bugs of topics with a retention. The random stories in `tests/retention` catch these.
    pub const OF_RETENTION: &'static [Bug] =
        &[Bug::LiveTooEarly, Bug::MissedUncounted, Bug::RoomUnheard, Bug::WaitRepeatsCopy, Bug::GapHidden];
    /// The bugs of the events of sagas. The tests in `tests/saga_events` catch these.
    pub const OF_EVENTS: &'static [Bug] = &[Bug::EarlySignalLost, Bug::HistoryStartsSaga];
    /// The bugs of keys, and of the order of steps. The tests in `tests/keys` catch these.
    pub const OF_KEYS: &'static [Bug] = &[
        Bug::KeySlotKept,
        Bug::KeyForgottenEarly,
        Bug::SecondTurn,
        Bug::OfferedSurvivesPurge,
        Bug::KeyHoldLifted,
        Bug::UndoAmongSteps,
        Bug::LaterStepCostsTurn,
        Bug::StarvingUnordered,
    ];
    /// The bugs of restores. The tests in `tests/restore` and `tests/sagas` catch these.
    pub const OF_RESTORES: &'static [Bug] = &[
        Bug::NumberReused,
        Bug::MarkIgnored,
        Bug::BegunPivotUnmarked,
        Bug::OpenStepKept,
        Bug::CheckNotAwaited,
        Bug::ItemsUnchecked,
        Bug::PlainAckProves,
        Bug::FailedCheckProves,
        Bug::AnyRetryVouches,
        Bug::UndoneRetried,
        Bug::LostStepsKept,
        Bug::FallbackKept,
        Bug::SilenceUndoes,
        Bug::CancelHidden,
        Bug::LateUndoCompensates,
        Bug::ChildUnmarked,
    ];
    /// The bugs of branches and of participants. `tests/lost_tail` catches these, and most bugs of restores.
    pub const OF_LOST_TAILS: &'static [Bug] = &[
        Bug::BranchUnasked,
        Bug::AckUnchecked,
        Bug::PlainOutputSure,
        Bug::SkippedStepProves,
        Bug::UndoneOptionPasses,
        Bug::CheckRunsHandler,
        Bug::ChecksUnasked,
    ];
    /// The bugs of migrations. The tests in `tests/sagas` catch these.
    pub const OF_MIGRATIONS: &'static [Bug] =
        &[Bug::SetKeepsNumbers, Bug::OutputKeepsNumber, Bug::TimerKeepsNumber, Bug::MovedForgetsLease];
    /// The bugs of dependencies. Their histories catch these, in `tests/partners`.
    pub const OF_DEPENDENCIES: &'static [Bug] = &[Bug::SlotsLeak, Bug::OldLeaseCloses];
}

/// Plants a bug in place of the one that was planted before.
#[cfg(feature = "planted")]
pub fn plant(bug: Bug) {
    switch::ON.store(switch::number(bug), std::sync::atomic::Ordering::SeqCst);
}

/// Whether a bug is planted.
#[cfg(feature = "planted")]
pub fn is_planted(bug: Bug) -> bool {
    switch::ON.load(std::sync::atomic::Ordering::SeqCst) == switch::number(bug)
}

/// Whether a bug is planted: never, without the feature `planted`.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn is_planted(_: Bug) -> bool {
    false
}

/// What the condition of a step comes to: `decided`, but with [`Bug::ConditionByReplica`] what it first came to on this thread.
#[cfg(feature = "planted")]
pub(crate) fn remembered(step: u32, decided: bool) -> bool {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    thread_local!(static DECIDED: RefCell<BTreeMap<u32, bool>> = const { RefCell::new(BTreeMap::new()) });
    if !is_planted(Bug::ConditionByReplica) {
        return decided;
    }
    DECIDED.with_borrow_mut(|known| *known.entry(step).or_insert(decided))
}

/// What the condition of a step comes to: always `decided`, without the feature `planted`.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub(crate) const fn remembered(_step: u32, decided: bool) -> bool {
    decided
}

#[cfg(feature = "planted")]
mod switch {
    use std::sync::atomic::AtomicU8;

    use super::Bug;

    /// The number of the planted bug; 0: none. A process has at most one.
    pub(super) static ON: AtomicU8 = AtomicU8::new(0);

    #[expect(clippy::as_conversions, clippy::arithmetic_side_effects, reason = "there are fewer than 255 bugs")]
    pub(super) fn number(bug: Bug) -> u8 {
        bug as u8 + 1
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_bug_has_a_name_of_its_own_and_none_is_planted() {
        let names: BTreeSet<_> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        assert_eq!(names.len(), Bug::ALL.len());
        assert!(Bug::ALL.iter().all(|bug| !is_planted(*bug) && !bug.about().is_empty()));
    }
}
