//! Rules for documents: every link has a target, and every decision record is in the index.

use crate::tree::Tree;

/// The folder of the decision records.
const RECORDS: &str = "docs/adr/";

/// The index of the decision records.
const INDEX: &str = "docs/adr/README.md";

/// Returns one line for each breach.
pub(super) fn breaches(tree: &Tree) -> Vec<String> {
    let mut breaches = Vec::new();
    for (path, file) in tree.files().filter(|(path, _)| path.ends_with(".md")) {
        for (number, target) in links(&file.text) {
            if let Some(problem) = dead(tree, path, &target) {
                breaches
                    .push(format!("{path}:{number}: expected the link `{target}` to lead somewhere, but {problem}"));
            }
        }
        for (number, target, test) in named_tests(&file.text) {
            let has_test =
                resolve(path, target).and_then(|place| tree.file(&place)).is_some_and(|file| file.text.contains(test));
            if !has_test {
                breaches.push(format!("{path}:{number}: expected the test {test:?} in {target}, but it is not there"));
            }
        }
        for (number, name) in without_target(&file.text) {
            breaches.push(format!("{path}:{number}: expected a line `[{name}]: target`, but there is none"));
        }
    }
    breaches.extend(unlisted_records(tree));
    breaches
}

/// Decision records that the index does not link to, and records without a number in their name.
fn unlisted_records(tree: &Tree) -> Vec<String> {
    let listed: Vec<String> = tree
        .file(INDEX)
        .map(|file| links(&file.text))
        .unwrap_or_default()
        .into_iter()
        .map(|(_, target)| target)
        .collect();
    let records = tree.files().filter_map(|(path, _)| path.strip_prefix(RECORDS)).filter(|name| *name != "README.md");
    let mut breaches = Vec::new();
    for name in records.filter(|name| name.ends_with(".md")) {
        if !listed.iter().any(|target| target == name) {
            breaches.push(format!("{RECORDS}{name}: expected a link in {INDEX}, but there is none"));
        }
        let number = name.split('-').next().unwrap_or_default();
        if number.len() != 4 || !number.bytes().all(|byte| byte.is_ascii_digit()) {
            breaches.push(format!("{RECORDS}{name}: expected a name like 0001-what-was-decided.md, but it is another"));
        }
    }
    breaches
}

/// Why the link `target` in the document `path` is broken. `None`: it is not. Links to other sites are not checked.
fn dead(tree: &Tree, path: &str, target: &str) -> Option<String> {
    if target.contains("://") || target.starts_with("mailto:") {
        return None;
    }
    let (file, heading) = target.split_once('#').unwrap_or((target, ""));
    let place = if file.is_empty() {
        path.to_owned()
    } else {
        match resolve(path, file) {
            Some(place) => place,
            None => return Some("it leaves the tree".to_owned()),
        }
    };
    if !tree.has(&place) {
        return Some(format!("there is no {place}"));
    }
    if heading.is_empty() || !place.ends_with(".md") {
        return None;
    }
    let text = tree.file(&place).map(|file| file.text.as_str()).unwrap_or_default();
    let found = headings(text).any(|known| known == heading);
    (!found).then(|| format!("{place} has no heading `{heading}`"))
}

/// The path from the root for `file`, as the document `path` names it.
fn resolve(path: &str, file: &str) -> Option<String> {
    let mut parts: Vec<&str> = path.split('/').collect();
    parts.pop();
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// The targets of `[text](target)` and `[name]: target` outside of code, with their line numbers from 1.
pub(super) fn links(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (number, line) in prose(text) {
        let line = without_code(line);
        for (start, _) in line.match_indices("](") {
            let rest = &line[start + 2..];
            if let Some(end) = rest.find(')') {
                // A title may follow the target.
                let target = rest[..end].split_whitespace().next().unwrap_or_default();
                found.push((number, target.to_owned()));
            }
        }
        if line.starts_with('[')
            && let Some((_, target)) = line.split_once("]: ")
        {
            found.push((number, target.split_whitespace().next().unwrap_or_default().to_owned()));
        }
    }
    found
}

/// The links that name a test in their title, as `[honoured](FILE "test: NAME")`, with their line numbers from 1.
fn named_tests(text: &str) -> Vec<(usize, &str, &str)> {
    let mut found = Vec::new();
    for (number, line) in prose(text) {
        let titled = line.split("](").skip(1).filter_map(|rest| rest.split_once("\")")?.0.split_once(" \"test: "));
        found.extend(titled.map(|(target, test)| (number, target, test)));
    }
    found
}

/// The names of tests in `[name]` for which no line gives the target, with their line numbers from 1.
fn without_target(text: &str) -> Vec<(usize, &str)> {
    let is_test =
        |name: &str| name.contains('_') && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let mut found = Vec::new();
    for (number, line) in prose(text) {
        // Text between backticks is code.
        for part in line.split('`').step_by(2) {
            for (start, _) in part.match_indices('[') {
                let Some((name, after)) = part[start + 1..].split_once(']') else { continue };
                if is_test(name)
                    && !after.starts_with(['(', ':'])
                    && !prose(text).any(|(_, line)| line.starts_with(&format!("[{name}]: ")))
                {
                    found.push((number, name));
                }
            }
        }
    }
    found
}

/// The anchors of a document's headings: in lower case, with `-` between the words.
fn headings(text: &str) -> impl Iterator<Item = String> {
    let titles =
        prose(text).filter_map(|(_, line)| line.strip_prefix('#').map(|rest| rest.trim_start_matches('#').trim()));
    titles.map(|title| {
        let kept = title.to_lowercase();
        let kept = kept.chars().filter(|char| char.is_alphanumeric() || matches!(char, ' ' | '-' | '_'));
        kept.map(|char| if char == ' ' { '-' } else { char }).collect()
    })
}

/// The lines of a document outside of code blocks, with their numbers from 1.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    text.lines().enumerate().filter_map(move |(index, line)| {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
            return None;
        }
        (!fenced).then_some((index + 1, line))
    })
}

/// `line` without the text between backticks.
fn without_code(line: &str) -> String {
    line.split('`').step_by(2).collect::<Vec<_>>().join("``")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(files: &[(&str, &str)]) -> Vec<String> {
        breaches(&Tree::of(files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned()))))
    }

    #[test]
    fn a_test_that_a_link_names_is_in_its_file() {
        let with = |test: &str| {
            let page = format!("[a](b.md), [honoured](../a_test.go \"test: {test}\")");
            let files = [("docs/b.md", page.as_str()), ("a_test.go", "func TestKeepsItsLevel() {}")];
            breaches(&Tree::of(files.map(|(path, text)| (path.to_owned(), text.to_owned()))))
        };
        assert_eq!(with("TestKeepsItsLevel"), Vec::<String>::new());
        assert_eq!(
            with("TestGone"),
            ["docs/b.md:1: expected the test \"TestGone\" in ../a_test.go, but it is not there"]
        );
    }

    #[test]
    fn links_that_lead_nowhere_are_found() {
        let readme = ("README.md", "# It\n[a](docs/ARCHITECTURE.md) [b](docs) [c](https://example.org/x) [d](#it)\n");
        let architecture = ("docs/ARCHITECTURE.md", "# The life of a message\n[up](../README.md)\n");
        assert_eq!(check(&[readme, architecture]), Vec::<String>::new());
        for link in ["docs/NONE.md", "../x.md", "docs/ARCHITECTURE.md#the-death", "#none"] {
            let text = format!("# It\n[x]({link})\n");
            let breaches = check(&[("README.md", &text), architecture]);
            assert_eq!(breaches.len(), 1, "{link}: {breaches:?}");
            assert!(breaches[0].starts_with("README.md:2: "), "{breaches:?}");
        }
        let to_a_heading = ("README.md", "[x](docs/ARCHITECTURE.md#the-life-of-a-message)\n");
        assert_eq!(check(&[to_a_heading, architecture]), Vec::<String>::new());
    }

    #[test]
    fn named_tests_have_a_target() {
        let known = "It holds. [a_test] [another_test]\n\n[a_test]: README.md\n[another_test]: README.md\n";
        assert_eq!(check(&[("README.md", known)]), Vec::<String>::new());
        let breaches = check(&[("README.md", "It holds. `[x_y]` [1]\n[a_test] [b](#c_d)\n\n# c_d\n")]);
        assert_eq!(breaches, ["README.md:2: expected a line `[a_test]: target`, but there is none"]);
    }

    #[test]
    fn links_in_code_are_none() {
        assert_eq!(check(&[("README.md", "`[x](none.md)`\n```\n[x](none.md)\n```\n")]), Vec::<String>::new());
    }

    #[test]
    fn every_decision_record_stands_in_the_index() {
        let index = ("docs/adr/README.md", "- [one](0001-one.md)\n");
        assert_eq!(check(&[index, ("docs/adr/0001-one.md", "")]), Vec::<String>::new());
        let breaches =
            check(&[index, ("docs/adr/0001-one.md", ""), ("docs/adr/0002-two.md", ""), ("docs/adr/three.md", "")]);
        assert_eq!(breaches.len(), 3, "{breaches:?}");
        assert!(breaches[0].starts_with("docs/adr/0002-two.md: expected a link"), "{breaches:?}");
    }
}
