//! The keys of the access file, its verbs and its algorithms: `quotas.queues`. `rail` lists the names that it knows in a place when
//! it refuses an unknown one there.

use anyhow::Context as _;

use crate::facts::Facts;
use crate::program::{Rail, Ran};
use crate::regex;
use crate::source::write;

/// Each place with names, and a file with an unknown name there.
const PROBES: [(&str, &str); 9] = [
    ("", "unknown = 0"),
    ("quotas.", "quotas.unknown = 0"),
    ("issuers.NAME.", "issuers.a.unknown = 0"),
    ("issuers.NAME.console.", "issuers.a.console.unknown = 0"),
    ("issuers.NAME.cli.", "issuers.a.cli.unknown = 0"),
    (
        "issuers.NAME.algorithms: ",
        "identities.a = {}\nissuers.a = { url = 'https://a.invalid', audiences = ['a'], algorithms = ['unknown'] }",
    ),
    ("identities.NAME.", "identities.a.unknown = 0"),
    ("identities.NAME.allow[].", "identities.a.allow = [{ unknown = 0 }]"),
    ("identities.NAME.allow[].verbs: ", "identities.a.allow = [{ verbs = ['unknown'] }]"),
];

pub(crate) fn observe(rail: &Rail) -> anyhow::Result<Facts> {
    let (list, mut facts) = (regex(r"expected (?:one|some) of (.+?), but"), Facts::default());
    write(&rail.folder().join("token"), "none")?;
    for (place, probe) in PROBES {
        write(&rail.folder().join("access.toml"), probe)?;
        let ran = Ran::of(rail.command().args(["access", "explain", "--access-file", "access.toml", "token"]))?;
        let names = list.captures(&ran.stderr);
        let names = names.with_context(|| format!("the error for `{probe}` lists no names: {}", ran.stderr))?;
        names[1].split(", ").for_each(|name| facts.set(format!("{place}{name}"), ""));
    }
    Ok(facts)
}
