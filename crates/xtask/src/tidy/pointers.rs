//! Rules for pointers to the manual. An installed program has no `docs/` folder, so its texts give the
//! address of a page instead of its path, and that page must exist.

use crate::rust_text::has_word;
use crate::tree::{File, Tree};

/// The address of a file of the repository is this, followed by its path.
const REPOSITORY: &str = "https://github.com/ticketrail/ticketrail/blob/main/";

/// The folders of the .proto files that users read, and generate code from.
const PUBLIC_PROTOS: [&str; 3] = ["proto/ticketrail/v1/", "proto/keda/", "proto/kubemq/"];

/// The folders beside the crates whose files users get without the manual.
const SHIPPED: [&str; 3] = ["proto/", "deploy/", "sdks/"];

/// The derives with which clap turns doc comments into help.
const CLAP_DERIVES: [&str; 4] = ["Parser", "Args", "Subcommand", "ValueEnum"];

/// Other files whose doc comments users see: those of the settings, and of the reasons of errors.
const SHOWN_COMMENTS: [&str; 2] = ["crates/server/src/config.rs", "crates/proto/src/reason.rs"];

/// Returns one line for each breach.
pub(super) fn breaches(tree: &Tree) -> Vec<String> {
    let mut breaches = Vec::new();
    for (path, file) in tree.files() {
        for (number, text) in shown(path, file) {
            if has_bare_path(&text) {
                breaches.push(format!(
                    "{path}:{number}: expected an address such as {REPOSITORY}docs/limits.md, but got a path in docs/, which users do not have"
                ));
            }
        }
        let is_shipped = (is_product(path) && !file.test) || SHIPPED.iter().any(|folder| path.starts_with(folder));
        if !is_shipped {
            continue;
        }
        for (number, line) in (1..).zip(file.text.lines()) {
            for target in targets(line).filter(|target| tree.file(target).is_none()) {
                breaches.push(format!("{path}:{number}: expected the address of a file, but there is no {target:?}"));
            }
        }
    }
    breaches
}

fn is_product(path: &str) -> bool {
    path.starts_with("crates/") && !path.starts_with("crates/xtask/") && path.split('/').nth(2) == Some("src")
}

/// What users see of each line of a file, with the line's number.
fn shown(path: &str, file: &File) -> Vec<(usize, String)> {
    if PUBLIC_PROTOS.iter().any(|folder| path.starts_with(folder)) {
        return (1..).zip(file.text.lines().map(str::to_owned)).collect();
    }
    if !is_product(path) {
        return Vec::new();
    }
    let lines: Vec<_> = file.code().zip(file.text.lines()).collect();
    let mut shown = Vec::new();
    let mut in_string = false;
    for item in lines.split_inclusive(|((_, code, _), _)| *code == "}") {
        let is_help = SHOWN_COMMENTS.contains(&path) || item.iter().any(|((_, code, _), _)| derives_clap(code));
        for &((number, code, test), text) in item {
            let strings = strings(code, text, &mut in_string);
            if test || code.contains("include_str!") {
                continue;
            }
            let is_comment = text.trim_start().starts_with("///");
            shown.push((number, if is_help && is_comment { text.to_owned() } else { strings }));
        }
    }
    shown
}

fn derives_clap(code: &str) -> bool {
    code.contains("derive(") && CLAP_DERIVES.iter().any(|name| has_word(code, name))
}

/// The line `text` with spaces for all that is outside of strings. The only quotes in its `code` are those around strings.
fn strings(code: &str, text: &str, in_string: &mut bool) -> String {
    let mut strings = String::new();
    for (code, char) in code.chars().zip(text.chars()) {
        *in_string ^= code == '"';
        strings.push(if *in_string && code != '"' { char } else { ' ' });
    }
    strings
}

/// Whether `text` has a path in `docs/` that is not part of an address.
fn has_bare_path(text: &str) -> bool {
    text.split_whitespace().any(|word| word.contains("docs/") && !word.contains("://"))
}

/// The paths that the addresses of the repository in `line` name.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    let ends = |char: char| !char.is_alphanumeric() && !matches!(char, '/' | '.' | '-' | '_');
    line.split(REPOSITORY).skip(1).map(move |rest| rest.split(ends).next().unwrap_or_default().trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "crates/a/src/lib.rs";

    fn check(path: &str, text: &str) -> Vec<String> {
        breaches(&Tree::of([(path.to_owned(), text.to_owned()), ("docs/limits.md".to_owned(), String::new())]))
    }

    #[test]
    fn a_path_in_a_string_is_refused() {
        for (text, number) in [
            (r#"const A: &str = "see docs/limits.md";"#, 1),
            (r#"const A: &str = "see ./docs/limits.md";"#, 1),
            (r##"const A: &str = r#"a "quote", and docs/limits.md"#;"##, 1),
            ("const Q: char = '\"';\nconst A: &str = \"é, see \\\n    docs/limits.md\";", 3),
        ] {
            let found = check(SOURCE, text);
            assert_eq!(found.len(), 1, "{text}");
            assert!(found[0].starts_with(&format!("{SOURCE}:{number}: expected an address")), "{found:?}");
        }
    }

    #[test]
    fn a_path_in_help_or_in_a_public_proto_is_refused() {
        let help = "#[derive(Debug, clap::Args)]\nstruct A {\n    /// See docs/limits.md\n    a: u8,\n}\n";
        assert_eq!(check(SOURCE, help).len(), 1);
        assert_eq!(check(SOURCE, &format!("{help}/// See docs/limits.md\nfn f() {{}}\n")).len(), 1);
        assert_eq!(check("crates/server/src/config.rs", "/// See docs/limits.md").len(), 1);
        assert_eq!(check("proto/ticketrail/v1/a.proto", "// See docs/limits.md").len(), 1);
    }

    #[test]
    fn what_only_contributors_read_may_have_a_path() {
        let string = r#"const A: &str = "see docs/limits.md";"#;
        let in_a_test = format!("#[cfg(test)]\nmod tests {{\n    {string}\n}}\n");
        for (path, text) in [
            (SOURCE, "//! docs/limits.md\n/// docs/limits.md\nconst A: &str = \"a\"; // docs/limits.md"),
            (SOURCE, r#"const A: &str = include_str!("../../../docs/limits.md");"#),
            (SOURCE, in_a_test.as_str()),
            ("crates/a/tests/b.rs", string),
            ("crates/xtask/src/main.rs", string),
            ("proto/ticketrail/peer/a.proto", "// See docs/limits.md"),
        ] {
            assert_eq!(check(path, text), Vec::<String>::new(), "{path}: {text}");
        }
    }

    #[test]
    fn an_address_names_a_file() {
        for path in [SOURCE, "proto/ticketrail/v1/a.proto", "deploy/prometheus/rules.yaml", "sdks/go/README.md"] {
            let with = |target: &str| check(path, &format!("const A: &str = \"See {REPOSITORY}{target}.\";"));
            assert_eq!(with("docs/limits.md"), Vec::<String>::new());
            assert_eq!(with("docs/limits.md#sizes"), Vec::<String>::new());
            let missing = format!("{path}:1: expected the address of a file, but there is no \"docs/limit.md\"");
            assert_eq!(with("docs/limit.md"), [missing]);
            assert_eq!(with("docs").len(), 1);
        }
    }
}
