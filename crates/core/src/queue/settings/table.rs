//! Derives the defaults, the merge and the checks of a queue's settings from the one place that lists them.

use crate::limits;
use crate::queue::enqueue::most;
use crate::queue::settings::check_range;
use crate::rejection::{Rejection, invalid};

/// Defines the struct of the settings. Each field has `#[setting(...)]`, with `default` or `since`, and then an optional `check`:
///
/// - `default`: its value in a new queue, in the newest format. Only the settings of the first format have one. A later one must stay absent until it is
///   set, so that replaying an older log writes the same bytes.
/// - `since`: the [`Feature`](crate::Feature) that it came with. A command with this setting needs that format.
/// - `check`: a function that refuses a bad value. `check_with_others` is one that gets all settings.
macro_rules! settings {
    (
        $(#[$outer:meta])*
        pub struct $settings:ident {$(
            $(#[doc = $doc:literal])*
            #[prost $encoding:tt]
            #[setting($(since = $since:ident)? $(default = $default:expr)? $(, check = $check:expr)? $(, check_with_others = $related:expr)?)]
            pub $name:ident: Option<$kind:ident>,
        )*}
    ) => {
        $(#[$outer])*
        pub struct $settings {$(
            $(#[doc = $doc])*
            #[prost $encoding]
            pub $name: Option<$kind>,
        )*}

        /// The settings of a queue that sets nothing.
        pub(crate) fn defaults() -> $settings {
            $settings { $($($name: Some($default),)?)* ..$settings::default() }
        }

        /// `base` with the given changes.
        pub(crate) fn merge(base: &$settings, changes: &$settings) -> $settings {
            $settings { $($name: changes.$name.as_ref().or(base.$name.as_ref()).cloned(),)* }
        }

        impl $settings {
            /// The feature of each setting that it has, apart from those of the first format.
            fn features(&self) -> impl Iterator<Item = Feature> {
                [$($(self.$name.as_ref().map(|_| Feature::$since),)?)*].into_iter().flatten()
            }

            /// Whether it has a setting that came with this feature.
            pub(crate) fn has_setting_of(&self, feature: Feature) -> bool {
                self.features().any(|since| since == feature)
            }

            /// The feature whose format a command with these settings needs; `None`: the first format has them all.
            pub(crate) fn newest_feature(&self) -> Option<Feature> {
                self.features().max_by_key(|feature| feature.format())
            }

            /// Checks each setting, in the order of the fields.
            fn check_each(&self) -> Result<(), Rejection> {
                $($(self.$name.as_ref().map_or(Ok(()), $check)?;)? $($related(self)?;)?)*
                Ok(())
            }
        }
    };
}
pub(super) use settings;

/// A number from `low` to `high`.
pub(super) fn within<N: Copy + Into<u64>>(field: &str, low: N, high: N) -> impl Fn(&N) -> Result<(), Rejection> {
    move |value| check_range(field, Some((*value).into()), low.into(), high.into())
}

/// The number of a variant of `C`.
pub(super) fn choice<C: TryFrom<i32>>(field: &str) -> impl Fn(&i32) -> Result<(), Rejection> {
    move |number| match C::try_from(*number) {
        Ok(_) => Ok(()),
        Err(_) => Err(invalid(field, "expected one that this version knows, but got another number")),
    }
}

/// A short text for people.
pub(super) fn note(field: &str) -> impl Fn(&String) -> Result<(), Rejection> {
    move |text| most(field, limits::NOTE_BYTES, text.len())
}
