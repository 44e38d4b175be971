use std::collections::BTreeMap;

use serde::Deserialize;

use super::*;

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    queues: BTreeMap<String, Queue>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Queue {
    owner: String,
    depth: u8,
    rate: f64,
    open: bool,
    tags: Vec<String>,
}

fn yaml(text: &str) -> Result<File, Mistake> {
    Node::from_yaml(text)?.read()
}

fn toml(text: &str) -> Result<File, Mistake> {
    Node::from_toml(text)?.read()
}

#[test]
fn a_text_stays_as_it_was_written() {
    let written =
        ["007", "1.10", "0x1F", "1e3", "+1", "1_000", "no", "On", "1e999", "12345678901234567890123", "2026-12-24"];
    let text = format!("# Küche 🍕\nqueues:\n  010:\n    owner: &o 0070 # ü\n    tags: [*o, {}]\n", written.join(", "));
    let file = yaml(&text).expect("YAML");
    assert_eq!(file.queues["010"].owner, "0070");
    assert_eq!(file.queues["010"].tags, [&["0070"][..], &written].concat());
    assert_eq!(toml("queues.a.owner = 1.10").expect("TOML").queues["a"].owner, "1.10");
}

#[test]
fn toml_yaml_and_json_say_the_same() {
    let expected = toml("[queues.a]\ndepth = 10\nrate = 2\nopen = true\nowner = \"🍕\"\n[queues.b]\n");
    assert_eq!(expected.as_ref().map(|file| file.queues.len()), Ok(2));
    for text in [
        "---\nqueues:\n  a: {depth: 010, rate: 2.0, open: yes, owner: 🍕}\n  b:\n---\n# no more\n",
        "queues:\n  a: {depth: '10', rate: '2', open: 'true', owner: 🍕, tags: }\n  b: {}\n...\n",
        "{\n\t\"queues\": {\n\t\t\"a\":{\"depth\":10,\"rate\":2,\"open\":true,\"owner\":\"\\ud83c\\udf55\"},\n\t\t\"b\":null}}",
    ] {
        assert_eq!(yaml(text), expected, "{text}");
    }
    assert_eq!(yaml("# nothing\n"), Ok(File::default()));
}

#[test]
fn many_tables_may_share_an_anchor_but_aliases_do_not_explode() {
    let merges: String = (1..500).map(|n| format!("  q{n}: {{<<: *d, depth: 1}}\n")).collect();
    let file = yaml(&format!("queues:\n  q0: &d {{owner: 007, depth: 5}}\n{merges}")).expect("YAML");
    assert_eq!((file.queues.len(), &*file.queues["q499"].owner, file.queues["q499"].depth), (500, "007", 1));
    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    assert!(Node::from_yaml(&deep).is_err_and(|mistake| mistake.what.contains("nested too deeply")));
}

#[test]
fn a_mistake_has_its_line_its_keys_and_plain_words() {
    for (read, expected) in [
        (toml("\n[queue.a]\n"), "line 2: expected one of queues, but got \"queue\"; did you mean queues?"),
        (toml("queues = 5"), "line 1: queues: expected a table of keys and values, but got 5"),
        (toml("[queues.a]\n\ndepth = 300"), "line 3: queues.a.depth: expected at most 255, but got 300"),
        (toml("[queues.a]\ndepth = -1"), "line 2: queues.a.depth: expected a whole number of at least 0, but got -1"),
        (toml("[queues.a]\ntags = \"my-token\""), "line 2: queues.a.tags: expected a list, but got a text"),
        (toml("[queues.a]\nowner = 30s"), "line 2: expected TOML, but this value is not a number; put text in quotes"),
        (toml("[queues.a]\nowner = “x”"), "line 2: expected TOML, but this line has typographic quotes"),
        (toml("[queues.a]\n[queues.a]"), "line 2: expected TOML, but this key is given twice"),
        (toml("\n[queues.a.b.c]\ndepth = 1"), "line 2: queues.\"a.b.c\": expected a name with dots in quotes"),
        (yaml("queues:\n  a:\n    open: perhaps"), "line 3: queues.a.open: expected true or false, but got a text"),
        (
            yaml("queues:\n  a:\n    tags:\n      - x\n      - [y]"),
            "line 5: queues.a.tags: expected a text, but got a list",
        ),
        (yaml("queues:\n  a:\n  a:"), "line 3: expected YAML, but the key \"a\" is given twice"),
        (yaml("queues:\n\ta: {}"), "line 2: expected YAML, but this line is indented with a tab"),
        (yaml("queues:\n  a:\u{a0}{}\n  b: {}"), "line 2: expected YAML, but this line has a no-break space"),
        (yaml("// ours\n{\"queues\": {}}"), "line 1: expected YAML, but this line begins with //"),
        (yaml("queues:\n  a: {}\n  b: c: d"), "line 3: expected YAML, but a key is out of place"),
        (yaml("queues: {}\n---\nqueues: {}"), "line 3: expected one document, but a second one begins here"),
        (yaml("queues:\n  a: {owner: *x}"), "line 2: expected YAML, but this alias has no anchor"),
    ] {
        let said = read.expect_err(expected).to_string();
        assert!(said.starts_with(expected), "{said}");
    }
}

#[test]
fn no_mistake_quotes_a_secret() {
    let secret = "c7a1a0f4f3b7d4c9a2e6b8d1f0e3c5a7";
    for text in ["@", "@ = 1", "@: 1", "queues = @", "queues = \"@", "queues = \"@\"", "queues: @", "queues: [@", "- @"]
    {
        let text = text.replace('@', secret);
        for read in [toml(&text), yaml(&text)] {
            assert!(read.is_err_and(|mistake| !mistake.what.contains(&secret[..8])), "{text}");
        }
    }
}
