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
    when: String,
    depth: u8,
    rate: f64,
    open: bool,
    tags: Vec<String>,
}

fn yaml(text: &str) -> Result<File, Mistake> {
    Node::from_yaml(text, content)?.read()
}

fn content(keys: &[&str]) -> Content {
    match keys {
        [.., "owner" | "tags"] => Content::Text,
        [.., "when"] => Content::Condition,
        _ => Content::Word,
    }
}

/// A queue with these lines, which begin in line 3.
fn queue(lines: &str) -> Result<Queue, Mistake> {
    let mut file = yaml(&format!("queues:\n  a:\n    {}\n", lines.replace('\n', "\n    ")))?;
    Ok(file.queues.remove("a").expect("a queue"))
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
    assert!(Node::from_yaml(&deep, content).is_err_and(|mistake| mistake.what.contains("nested too deeply")));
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
        (yaml("queues:\n  a.b:\n    retry: {}"), "line 3: queues.\"a.b\": expected one of owner,"),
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
fn a_value_that_yaml_would_cut_is_refused_with_the_cause() {
    for (lines, cause) in [
        ("when: ! input.paid", "write `not`"),
        ("when: !input.paid", "write `not`"),
        ("when: !!input.paid", "write `not`"),
        ("when: !input.paid && input.total > 0", "write `not`"),
        ("when: !(input.a or input.b)", "write `not`"),
        ("when: !input[\"a\"]", "write `not`"),
        ("when: ! 'input.paid'", "write `not`"),
        ("when: !\n  input.paid", "write `not`"),
        ("owner: !important team", "for a tag"),
        ("owner: !!null team", "for a tag"),
        ("tags: [ü, !eu west]", "for a tag"),
        ("tags: !reset [a]", "for a tag"),
        ("!not owner: x", "for a tag"),
        ("when: && input.paid", "for an anchor"),
        ("when: &a input.paid", "for an anchor"),
        ("owner: &co team", "for an anchor"),
        ("owner: &co", "for an anchor"),
        ("depth: && 5", "for an anchor"),
        ("when: input.ref == \"a #1\"", "single quotes"),
        ("when: input.ref == \"ü\\\" # 1\"", "single quotes"),
        ("owner: slack #payments", "for a comment"),
        ("owner: press #", "for a comment"),
        ("owner: 7 #1", "for a comment"),
        ("{owner: Meier, Anna}", "at a comma"),
        ("{depth: 1,000}", "at a comma"),
        ("{when: input.a == \"x, owner: y\"}", "at a comma"),
        ("tags: [say \"a, b\"]", "at a comma"),
        ("owner: #payments", "null, ~ or #1 in quotes"),
        ("owner: ~", "null, ~ or #1 in quotes"),
        ("owner: {\"a\": 1}", "begins with { or [ in quotes"),
        ("owner: * * *", "quotes"),
        ("when: \"a\" == input.b", "quotes"),
        ("owner: a\0b", "NUL"),
        ("depth: 10.000", "without a point"),
        ("depth: 1.0000000000000000001", "a whole number"),
        ("rate: .nan", "expected a number"),
    ] {
        let mistake = queue(lines).expect_err(lines);
        assert!(mistake.line == 3 && mistake.what.contains(cause), "{lines}: {mistake}");
    }
    let merged = queue("<<: [{depth: 1}, {owner: a}]\n<<: {owner: b}").expect_err("two owners");
    assert!(merged.line == 4 && merged.what.contains("two << give the key \"owner\""), "{merged}");
    let joined = queue("tags:\n  - a\n    - b").expect_err("one item");
    assert!(joined.line == 4 && joined.what.contains("indent the items alike"), "{joined}");
    for twice in ["7:\n  '7':", "null:\n  'null':", "true:\n  \"true\":"] {
        let mistake = yaml(&format!("queues:\n  {twice}")).expect_err(twice);
        assert!(mistake.line >= 2, "{twice}: {mistake}");
    }
}

#[test]
fn comments_anchors_and_the_tags_of_yaml_keep_their_meaning() {
    for (lines, owner) in [
        ("owner: kitchen # the cooks", "kitchen"),
        ("owner: kitchen ## the cooks", "kitchen"),
        ("owner: kitchen   #the cooks", "kitchen"),
        ("owner: 'a #1' #the cooks", "a #1"),
        ("owner: a#1, b! && c\ndepth: 5 #five\nwhen: input.a == \"#\" #why", "a#1, b! && c"),
        ("owner: 5\" nails # \"long\"", "5\" nails"),
        ("owner: !!str 007", "007"),
        ("owner: !!int '5'", "5"),
        ("owner: &o a team\ntags: [*o]", "a team"),
        ("owner: &unused 'a team'\ndepth: &too 5\ntags: &also !!seq [a]", "a team"),
        ("!!merge <<: {owner: a, depth: 1}\ndepth: 2", "a"),
        ("<<: [&m {owner: a}, {owner: b}, *m]\n<<: {depth: 1}", "a"),
        ("owner: |\n  ! a #1\n  & b", "! a #1\n& b\n"),
        ("owner: >-\n  a,\n  b", "a, b"),
        ("owner: a\n  - b", "a - b"),
    ] {
        assert_eq!(queue(lines).map(|queue| queue.owner).as_deref(), Ok(owner), "{lines}");
    }
    assert_eq!(yaml("queues: {a, b: ~, c, d: {depth: 1}, e}").map(|file| file.queues.len()), Ok(5));
}

#[test]
fn an_empty_string_or_a_null_is_refused_with_its_line_and_keys() {
    let refuse = |text: &str| {
        let root = Node::from_yaml(text, content).expect("YAML");
        root.refuse_empty(|keys, _| (keys.last() != Some(&"owner")).then_some("fill it")).map_err(|it| it.to_string())
    };
    assert_eq!(refuse("a: {owner: '', tags: [], keys: {'': {}}, depth: 0, when: ' '}"), Ok(()));
    for empty in ["''", "\"\"", "null", "~", "", "|"] {
        let refused = refuse(&format!("a:\n  when: {empty}\nb: 1\n"));
        assert_eq!(refused, Err("line 2: a.when: the value is empty; fill it".to_owned()), "{empty}");
    }
    assert_eq!(refuse("a:\n  - x\n  - ''\n"), Err("line 3: a: the value is empty; fill it".to_owned()));
}

#[test]
fn a_whole_number_is_never_rounded() {
    let read = |text: &str| Node::from_toml(&format!("n = {text}"))?.read::<BTreeMap<String, u64>>().map(|it| it["n"]);
    assert_eq!(read("9007199254740993.0"), Ok(9_007_199_254_740_993));
    assert_eq!((read("1.5e3"), read("2_400.0"), read("1e+06")), (Ok(1_500), Ok(2_400), Ok(1_000_000)));
    assert!(read("1.55e1").is_err() && read("1e30").is_err() && read("inf").is_err());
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
