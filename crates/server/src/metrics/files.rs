//! Whether the files that are read again after a change are valid.

use super::page::Family;
use crate::reload::Files;

pub(super) fn family(files: &Files) -> Family {
    Family::gauges(
        "ticketrail_file_valid",
        "1 if a file's current contents are in use; 0 if they are invalid and the last valid ones remain in use. By the \
         setting that names the file.",
        files
            .valid()
            .into_iter()
            .map(|(setting, is_valid)| (vec![("setting", setting.to_owned())], u64::from(is_valid))),
    )
}
