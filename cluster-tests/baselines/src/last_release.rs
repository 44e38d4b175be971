//! The schema of what the last release stored. Each release's schema contains those before it, so this one record guards them all.

use std::path::Path;

use anyhow::ensure;

use crate::facts::Facts;
use crate::schema::{self, Renamed};
use crate::source::{read, write};
use crate::{HOME, stored};

const SCHEMA: &str = "last-release/stored.txt";
const RENAMED: &str = "last-release/renamed.txt";

pub(crate) fn schema(root: &Path) -> anyhow::Result<Facts> {
    Ok(Facts::parse(&read(&root.join(HOME).join(SCHEMA))?))
}

/// Fails unless the schema `today` reads all that the last release stored.
fn ensure_readable(root: &Path, today: &Facts) -> anyhow::Result<()> {
    let old = schema(root)?;
    ensure!(old.iter().next().is_some(), "{SCHEMA} is empty");
    let breaches = schema::breaches(&old, today, &Renamed::parse(&read(&root.join(HOME).join(RENAMED))?)?);
    ensure!(
        breaches.is_empty(),
        "stored data would become unreadable:\n{}\nhint: if only a name has changed, list it in {HOME}/{RENAMED}",
        breaches.join("\n")
    );
    Ok(())
}

/// Makes the schema in the source that of the last release, unless that would drop something from the record.
pub(crate) fn replace(root: &Path) -> anyhow::Result<()> {
    replace_with(root, &stored::observe(root)?)
}

fn replace_with(root: &Path, today: &Facts) -> anyhow::Result<()> {
    ensure_readable(root, today)?;
    write(&root.join(HOME).join(SCHEMA), &today.text())?;
    // The new record has the new names.
    let renamed = root.join(HOME).join(RENAMED);
    write(&renamed, &read(&renamed)?.split_inclusive('\n').filter(|line| line.starts_with('#')).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root;

    #[test]
    fn the_source_reads_all_that_the_last_release_stored() -> anyhow::Result<()> {
        ensure_readable(&root(), &stored::observe(&root())?)
    }

    #[test]
    fn a_renumbered_format_is_named() -> anyhow::Result<()> {
        let today = Facts::parse(&stored::observe(&root())?.text().replace("formats #8 ", "formats #80 "));
        let refusal = ensure_readable(&root(), &today).expect_err("refused").to_string();
        assert!(refusal.contains("`entry formats #8` "), "{refusal}");
        Ok(())
    }

    #[test]
    fn a_release_can_add_to_the_record_and_rename_but_drops_nothing() -> anyhow::Result<()> {
        let root = tempfile::tempdir()?;
        let [record, renamed] = [SCHEMA, RENAMED].map(|file| root.path().join(HOME).join(file));
        std::fs::create_dir_all(record.parent().expect("a folder"))?;
        let (old, new) = ("A #1 = at: uint64\n", "A #1 = time: uint64\nA #2 = by: string\n");
        write(&record, old)?;
        write(&renamed, "# Help.\nA #1 -> time\n")?;
        assert!(replace_with(root.path(), &Facts::parse("A #2 = by: string")).is_err());
        assert_eq!(read(&record)?, old);
        replace_with(root.path(), &Facts::parse(new))?;
        assert_eq!([read(&record)?, read(&renamed)?], [new, "# Help.\n"]);
        Ok(())
    }
}
