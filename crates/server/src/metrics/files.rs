//! Whether the files that are read again after a change are valid.

use super::page::Family;
use crate::reload::Files;

pub(super) fn family(files: &Files) -> Family {
    Family::gauges(
        "ticketrail_file_valid",
        "Whether the newest contents of a file count: 0 if they are not valid, so that the last valid ones stay. By the setting \
         that names the file.",
        files
            .valid()
            .into_iter()
            .map(|(setting, is_valid)| (vec![("setting", setting.to_owned())], u64::from(is_valid))),
    )
}
