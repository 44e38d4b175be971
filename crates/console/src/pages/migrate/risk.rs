//! The refusals that a person can overrule.

use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use ticketrail_client::saga::{Migration, MigrationCause};

/// What can go wrong if sagas move in spite of such a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Risk {
    Repeats,
    SharedInbox,
    BranchChanges,
}

impl Risk {
    pub(super) const ALL: [Self; 3] = [Self::SharedInbox, Self::Repeats, Self::BranchChanges];

    /// The refusals that it can lift.
    pub(super) fn causes(self) -> Vec<MigrationCause> {
        match self {
            Self::Repeats => vec![MigrationCause::MayRepeat],
            Self::SharedInbox => vec![MigrationCause::MayRepeat, MigrationCause::Attempted],
            Self::BranchChanges => vec![MigrationCause::BranchChanged],
        }
    }

    pub(super) fn allow(self, migration: Migration) -> Migration {
        match self {
            Self::Repeats => migration.allow_repeats(),
            Self::SharedInbox => migration.shared_inbox(),
            Self::BranchChanges => migration.allow_branch_changes(),
        }
    }

    /// The option of `rail saga migrate` that does the same.
    pub(super) fn option(self) -> &'static str {
        match self {
            Self::Repeats => "--allow-repeats",
            Self::SharedInbox => "--shared-inbox",
            Self::BranchChanges => "--allow-branch-changes",
        }
    }

    pub(super) fn button(self) -> &'static str {
        match self {
            Self::Repeats => "Allow repeats",
            Self::SharedInbox => "The inbox is shared",
            Self::BranchChanges => "Allow branch changes",
        }
    }

    /// What a person must know, before or after allowing it.
    pub(super) fn warning(self, is_allowed: bool) -> Markup {
        let (before, after, harm) = match self {
            Self::Repeats => (
                "First find out whether the work that could repeat is already done.",
                "This includes work that a worker of an old queue, or a lost cluster, may have done.",
                "The new queue's worker does that work again. Its no_effect ends a step as unknown, which can cancel the saga.",
            ),
            Self::SharedInbox => (
                "Do the old and the new workers of each changed step, and of its undo, share an inbox?",
                "This assumes that the workers of the old and the new queues share an inbox.",
                "If they do not, work may be done twice, or never be undone.",
            ),
            Self::BranchChanges => (
                "First check that all differences between the versions, and any changes of earlier migrations, are unrelated.",
                "This includes sagas that may follow neither version throughout.",
                "If changes are related, a saga may take both of two branches or neither, or send the wrong undo.",
            ),
        };
        html! { div { strong { (if is_allowed { after } else { before }) } " " (harm) } }
    }
}
