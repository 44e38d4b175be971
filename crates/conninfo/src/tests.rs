//! What strings, variables and service files come to.

use std::collections::HashMap;

use super::*;

fn read(text: &str, variables: &[(&str, &str)]) -> Result<Conninfo, Error> {
    let variables: HashMap<_, _> = variables.iter().copied().collect();
    Conninfo::parse(text)?.environment(|name| variables.get(name).map(|value| (*value).to_owned()))
}

#[track_caller]
fn values(text: &str, variables: &[(&str, &str)]) -> String {
    let conninfo = read(text, variables).expect("valid");
    let pair = |(name, value): (&&str, &Vec<u8>)| format!("{name}={}", String::from_utf8_lossy(value));
    conninfo.values.iter().map(pair).collect::<Vec<_>>().join("|")
}

#[track_caller]
fn refusal(text: &str, variables: &[(&str, &str)]) -> String {
    read(text, variables).expect_err(text).to_string()
}

#[test]
fn both_forms_are_read() {
    for (text, expected) in [
        ("postgresql://", ""),
        ("shop", "dbname=shop"),
        ("postgres://a:1,[::1]:2,c/x\n", "dbname=x|host=a,::1,c|port=1,2,"),
        ("postgres://%2Fsockets/x?port=7&", "dbname=x|host=/sockets|port=7"),
        ("postgres://h/x?host=/cloudsql/project:region:shop", "dbname=x|host=/cloudsql/project:region:shop"),
        ("postgres://ann%40server:a%2Fb+c@h?ssl=true", "host=h|password=a/b+c|sslmode=require|user=ann@server"),
        ("postgres://ann:a/b?c%zz@h", "host=h|password=a/b?c%zz|user=ann"),
        ("postgres://h:1/x?user=ann@server", "dbname=x|host=h|port=1|user=ann@server"),
        (
            "postgres://h/x?sslmode=require&channel_binding=require&options=endpoint%3Dep-1",
            "channel_binding=require|dbname=x|host=h|options=endpoint=ep-1|sslmode=require",
        ),
        (r" host = h password='a \'b\\' user=a\ b host=last options=''", r"host=last|options=|password=a 'b\|user=a b"),
        ("requiressl=1 keepalives_retries=3", "keepalives_count=3|sslmode=require"),
    ] {
        assert_eq!(values(text, &[]), expected, "{text}");
    }
}

#[test]
fn the_string_goes_before_the_service_and_that_before_the_variables() {
    let home = tempfile::tempdir().expect("a folder");
    let file =
        "\u{feff}[other]\nuser=no\n[shop]\r\n# a comment\r\n host=file\r\nport=2\r\nport=3\r\n[last]\nuser = x\n";
    std::fs::write(home.path().join(".pg_service.conf"), file).expect("written");
    let home = home.path().to_str().expect("text");
    let variables = [
        ("HOME", home),
        ("PGSYSCONFDIR", home),
        ("PGSERVICE", "shop"),
        ("PGHOST", "variable"),
        ("PGPORT", "4"),
        ("PGUSER", "ann"),
        ("PGDATABASE", ""),
        ("PGREQUIRESSL", "1"),
    ];
    assert_eq!(values("postgres://url", &variables), "host=url|port=2|service=shop|sslmode=require|user=ann");
    assert!(refusal("service=none", &variables).contains("service \"none\""));
    assert!(refusal("service=last", &variables).contains("line 9 of"));
    assert_eq!(values("postgres://url", &[("PGPORT", "4")]), "host=url|port=4");
    let zone = read("", &[("PGTZ", "it's"), ("PGGEQO", "default")]).expect("valid");
    assert_eq!(zone.local_settings(), "SET LOCAL timezone = E'it''s';");
}

#[test]
fn an_empty_variable_does_not_turn_tls_off() {
    for name in ["PGSSLMODE", "PGSSLROOTCERT", "PGSSLCRL", "PGCHANNELBINDING"] {
        assert!(refusal("postgres://url", &[(name, "")]).ends_with(&format!("an empty {name}")), "{name}");
    }
    assert_eq!(values("postgres://url?sslmode=require", &[("PGSSLMODE", "")]), "host=url|sslmode=require");
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    for pair in [
        "pgbouncer=true",
        "sslmode=no-verify",
        "gssencmode=require",
        "replication=database",
        "require_auth=md5",
        "requirepeer=postgres",
        "sslcertmode=require",
        "client_encoding=LATIN1",
        "min_protocol_version=3.2",
        "oauth_issuer=x",
        "connect_timeout=5s",
        "sslnegotiation=direct",
        "port=1,2",
        "hostaddr=name",
    ] {
        let (name, value) = pair.split_once('=').expect("a pair");
        assert!(refusal(pair, &[]).contains(name), "{pair}");
        assert!(refusal(&format!("postgres://?{pair}"), &[]).contains(name), "{pair}");
        if let Some(parameter) = Parameter::named(name).filter(|one| !matches!(one.variable, "" | "PGCLIENTENCODING")) {
            assert!(refusal("", &[(parameter.variable, value)]).contains(name), "{pair}");
        }
    }
}

#[test]
fn no_refusal_quotes_a_password() {
    for text in [
        "postgres://ann:s3cret@s3cret@h/x",
        "postgres://ann:s3cret/x",
        "postgres://ann:1@h/x?s3cret",
        "postgres://h/x?password=a&s3cret=b",
        "postgres://h/x?sslmode=require;password=s3cret",
        "postgres://ann:s3cret%00@h",
        "postgresql+psycopg://ann:s3cret@h/x",
        "jdbc:postgresql://h/x?password=s3cret",
        "ann:s3cret@h/x",
        "password=a s3cret",
        "password='s3cret",
        "host=h;password=s3cret",
        "dbname=postgres://ann:s3cret@h",
        "oauth_client_secret=s3cret",
    ] {
        assert!(!refusal(text, &[]).contains("s3cret"), "{text}");
    }
    assert!(!format!("{:?}", read("password=s3cret", &[])).contains("s3cret"));
}
