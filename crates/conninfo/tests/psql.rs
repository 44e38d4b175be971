//! The same strings, variables and files go to the real `psql` and to this crate, with a real server.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use ticketrail_conninfo::Conninfo;
use ticketrail_poll::until_async;
use ticketrail_postgres::Database;

/// What a connection has come to.
const SESSION: &str = "SELECT concat_ws(' ', current_user, coalesce(version, 'clear'), client_dn, \
                       nullif(current_setting('shop.note', true), '')) FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
const ADMITTED: &str = "local all all trust\nhostnossl all clear 127.0.0.1/32 trust\nhostssl all tls 127.0.0.1/32 trust\n\
                        hostssl all card 127.0.0.1/32 cert\nhost all scram 127.0.0.1/32 scram-sha-256\n\
                        host all postgres 127.0.0.1/32 trust\n";

/// Makes the certificates. `old` is of version 1 and has the host in its common name, and `own` has signed itself: both are as
/// in PostgreSQL's manual. `forged` comes from `usual`, which is no authority.
const CERTIFICATES: &str = r#"
set -e
key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
root() { openssl req -x509 $key -keyout $1.key -out $1.crt -subj /CN=$2; }
issue() {
    openssl req -new $key -keyout $1.key -subj /CN=$2 -out $1.csr
    printf "$4" >$1.ext
    $6 openssl x509 -req -in $1.csr -CA $3.crt -CAkey $3.key -out $1.crt ${4:+-extfile $1.ext} $5
    if [ $3 != ca ]; then cat $3.crt >>$1.crt; fi
}
root ca ca; root other ca; root own localhost
issue middle middle ca basicConstraints=CA:TRUE
issue usual db ca subjectAltName=DNS:localhost,DNS:*.db.example -sha384
issue old localhost middle
issue forged localhost usual
issue expired localhost ca '' '' 'faketime 2020-01-01'
issue client_only localhost ca extendedKeyUsage=clientAuth
issue card card ca
openssl pkey -in card.key -outform DER -out card.der
openssl pkey -in card.key -aes128 -passout pass:s3cret -out locked.key
cp card.key open.key
printf '[ca]\ndefault_ca=ca\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=2\n' >ca.cnf; : >index
ca='openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key'
$ca -gencrl -out none.crl; $ca -revoke usual.crt; $ca -gencrl -out usual.crl
mkdir lists; cp usual.crl lists; openssl rehash lists
mkdir -p home/.postgresql; cp ca.crt home/.postgresql/root.crt
cp card.crt home/.postgresql/postgresql.crt; cp card.key home/.postgresql/postgresql.key
printf 'other:*:*:*:no\nlocalhost:*:postgres:scram:s3cret\\:/@\n' >home/.pgpass; cp home/.pgpass open.pass
printf '[shop]\nuser=tls\noptions=-c shop.note=service\n' >home/.pg_service.conf
chmod 600 *.key card.der home/.pgpass home/.postgresql/*.key; chmod 644 open.key open.pass
cp *.crt *.key data; chown --reference=data data/*.key; chmod 600 data/*.key
"#;

struct Bench {
    database: Database,
    port: u16,
    /// What was not as expected.
    wrong: Vec<String>,
}

impl Bench {
    async fn start() -> Self {
        let mut database = Database::start().await;
        let made = Command::new("sh").args(["-c", CERTIFICATES]).current_dir(database.folder()).output().expect("ran");
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        let admin = database.connect().await;
        let roles = "CREATE USER clear; CREATE USER tls; CREATE USER card; SET password_encryption = 'scram-sha-256'; \
                     CREATE USER scram PASSWORD 's3cret:/@'";
        admin.batch_execute(roles).await.expect("roles");
        let port = database.listen(ADMITTED, &["ssl_ca_file=ca.crt"]).await;
        Self { database, port, wrong: Vec::new() }
    }

    /// Lets the server show this certificate.
    async fn serve(&self, name: &str) {
        let admin = self.database.connect().await;
        for setting in
            [format!("ssl_cert_file = '{name}.crt'"), format!("ssl_key_file = '{name}.key'"), "ssl = on".into()]
        {
            admin.batch_execute(&format!("ALTER SYSTEM SET {setting}")).await.expect("set");
        }
        admin.batch_execute("SELECT pg_reload_conf()").await.expect("reloaded");
        until_async("the server has the certificate", async || {
            let file = self.database.connect().await.query_one("SHOW ssl_cert_file", &[]).await.expect("a setting");
            file.get::<_, &str>(0) == format!("{name}.crt")
        })
        .await;
    }

    /// Each line is `variables | string | outcome`. An outcome with `!` is a part of our error; with `!!`, psql is not asked.
    async fn compare(&mut self, lines: &str) {
        let folder = self.database.folder().to_str().expect("text");
        let lines = lines.replace('~', folder).replace("$PORT", &self.port.to_string());
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let [variables, text, expected] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            let usual = format!(
                "HOME={folder} PGHOST=localhost PGHOSTADDR=127.0.0.1 PGPORT={} PGUSER=postgres PGDATABASE=postgres {variables}",
                self.port
            );
            let variables: Vec<_> = usual.split_whitespace().filter_map(|pair| pair.split_once('=')).collect();
            let ours = ours(text, &variables).await;
            let is_right = match (expected.strip_prefix('!'), &ours) {
                (Some(part), Err(error)) => error.contains(part.trim_start_matches('!')) && !error.contains("s3cret"),
                (None, Ok(session)) => session == expected,
                _ => false,
            };
            let theirs = if expected.starts_with("!!") { None } else { psql(text, &variables) };
            if !is_right || theirs.as_ref() != ours.as_ref().ok() {
                self.wrong.push(format!("{line}\n    ours: {ours:?}\n    psql: {theirs:?}"));
            }
        }
    }
}

async fn ours(text: &str, variables: &[(&str, &str)]) -> Result<String, String> {
    let variable = |name: &str| variables.iter().rfind(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    let connected = async { Conninfo::parse(text)?.environment(variable)?.connect("test").await }.await;
    let connection = connected
        .map_err(|error| format!("{error}: {:?}", std::error::Error::source(&error).map(ToString::to_string)))?;
    Ok(connection.client.query_one(SESSION, &[]).await.expect("a session").get(0))
}

fn psql(text: &str, variables: &[(&str, &str)]) -> Option<String> {
    let mut command = ticketrail_postgres::psql();
    command.env_clear().envs(variables.iter().copied()).args(["-XwAt", "-c", SESSION, "-d", text]);
    let output = command.output().expect("psql runs");
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

const WITHOUT_TLS: &str = "
    | | postgres clear
    PGSSLMODE=require | | !does not support TLS
    PGREQUIRESSL=1 | | !does not support TLS
    PGSSLMODE=require | sslmode=allow | postgres clear
    PGHOSTADDR= PGSSLMODE=verify-full | host=~ | postgres clear
    PGHOSTADDR= | host=~/none,~ | postgres clear
    PGHOSTADDR= | host=~/none,~/nor | !/none/.s.PGSQL.
    PGOPTIONS=-cshop.note=variable | | postgres clear variable
    PGOPTIONS=-cshop.note=variable | postgres://?options=-c%20shop.note%3Durl | postgres clear url
    | target_session_attrs=primary | postgres clear
    | target_session_attrs=prefer-standby | postgres clear
    | target_session_attrs=standby | !it is primary
    | target_session_attrs=read-only | !it is read-write
    PGTARGETSESSIONATTRS=read-write | options=-cdefault_transaction_read_only=on | !it is read-only
    | keepalives_idle=5 keepalives_count=2 tcp_user_timeout=9000 connect_timeout=0 gssencmode=disable | postgres clear
    | postgres://scram:s3cret%3A%2F%40@localhost | scram clear
    | postgres://scram:s3cret@localhost | !password authentication failed
    PGPASSWORD=s3cret:/@ PGCHANNELBINDING=require | user=scram | !channel_binding=require needs TLS
    HOME=~/home | user=scram | scram clear
    PGPASSFILE=~/open.pass | user=scram | !password missing
";

const USUAL: &str = "
    | | postgres TLSv1.3
    | sslmode=disable | postgres clear
    | sslmode=allow | postgres clear
    | sslmode=allow user=tls | tls TLSv1.3
    | user=clear | clear clear
    | sslmode=require user=clear | !pg_hba.conf
    | postgres://?ssl=true&ssl_max_protocol_version=TLSv1.2 | postgres TLSv1.2
    PGSSLMODE=require | sslrootcert=~/missing | !!missing\" does not exist
    PGSSLMODE=verify-ca PGSSLROOTCERT=~/ca.crt | sslcrl=~/missing | !!none in sslcrl
    PGSSLMODE=require | sslrootcert=~/other.crt | !not from an authority
    | sslrootcert=~/other.crt | postgres clear
    PGSSLMODE=verify-ca | | !root.crt\" does not exist
    PGSSLMODE=verify-ca PGSSLROOTCERT=~/ca.crt | host=elsewhere | postgres TLSv1.3
    PGSSLMODE=verify-full PGSSLROOTCERT=~/ca.crt | | postgres TLSv1.3
    PGSSLMODE=verify-full PGSSLROOTCERT=~/ca.crt | host=eu.db.example | postgres TLSv1.3
    PGSSLMODE=verify-full PGSSLROOTCERT=~/ca.crt | host=db | !needs the host among them
    PGSSLMODE=verify-full PGSSLROOTCERT=~/ca.crt | host=127.0.0.1 | !needs the host among them
    PGSSLMODE=verify-full PGSSLROOTCERT=~/ca.crt | host='' | !only hostaddr
    PGSSLMODE=verify-full PGSSLROOTCERT=~/ca.key | | !has none or is damaged
    PGSSLMODE=verify-ca PGSSLROOTCERT=~/ca.crt | sslcrl=~/none.crl | postgres TLSv1.3
    PGSSLMODE=verify-ca PGSSLROOTCERT=~/ca.crt | sslcrl=~/usual.crl | !is revoked
    PGSSLMODE=verify-ca PGSSLROOTCERT=~/ca.crt | sslcrldir=~/lists | !is revoked
    | sslrootcert=system | !!not from an authority
    PGPASSWORD=s3cret:/@ | postgres://scram@?sslmode=require&channel_binding=require | scram TLSv1.3
    | channel_binding=require | !channel_binding=require needs
    HOME=~/home | sslmode=verify-full user=card | card TLSv1.3 /CN=card
    HOME=~/home PGSERVICE=shop | | tls TLSv1.3 /CN=card service
    PGSSLMODE=require PGSSLCERT=~/card.crt | user=card sslkey=~/card.der | card TLSv1.3 /CN=card
    PGSSLMODE=require PGSSLCERT=~/card.crt | user=card sslkey=~/open.key | !chmod 600
    PGSSLMODE=require PGSSLCERT=~/card.crt | user=card sslkey=~/old.key | !another certificate
    PGSSLCERT=~/card.crt | user=card sslkey=~/locked.key sslpassword=s3cret | !!sslpassword is not supported
";

const OLD: &str = "
    PGSSLMODE=require | | postgres TLSv1.3
    PGSSLMODE=verify-full | sslrootcert=~/ca.crt | postgres TLSv1.3
    PGSSLMODE=verify-full | sslrootcert=~/ca.crt ssl_max_protocol_version=TLSv1.2 | postgres TLSv1.2
    PGSSLMODE=verify-full | sslrootcert=~/ca.crt host=other | !needs the host among them
    PGSSLMODE=verify-ca | sslrootcert=~/other.crt | !not from an authority
    PGSSLMODE=verify-ca | sslrootcert=~/middle.crt | !not from an authority
    PGSSLMODE=verify-ca | sslrootcert=~/ca.crt sslcrl=~/none.crl | !no current list
";

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_connection_comes_to_what_it_comes_to_for_psql() {
    let mut bench = Bench::start().await;
    bench.compare(WITHOUT_TLS).await;
    for (certificate, lines) in [
        ("usual", USUAL),
        ("old", OLD),
        ("own", "| sslmode=verify-full sslrootcert=~/own.crt | postgres TLSv1.3"),
        ("own", "| sslmode=verify-ca sslrootcert=~/ca.crt | !not from an authority"),
        ("forged", "| sslmode=verify-ca sslrootcert=~/ca.crt | !not from an authority"),
        ("expired", "| sslmode=verify-ca sslrootcert=~/ca.crt | !has expired"),
        ("client_only", "| sslmode=verify-full sslrootcert=~/ca.crt | !forbids this use"),
    ] {
        bench.serve(certificate).await;
        bench.compare(lines).await;
    }
    assert!(bench.wrong.is_empty(), "{}", bench.wrong.join("\n"));
}

#[tokio::test]
async fn a_host_that_never_answers_is_given_up_and_a_warning_is_given_once() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::set_permissions(file.path(), fs::Permissions::from_mode(0o644)).expect("changed");
    let port = silent.local_addr().expect("an address").port();
    let text = format!("host=127.0.0.1,127.0.0.1 port={port} connect_timeout=1 passfile={}", file.path().display());
    let (warn, warnings) = std::sync::mpsc::sync_channel(8);
    let conninfo = Conninfo::parse(&text).expect("valid").report(move |text| warn.send(text.to_owned()).expect("room"));
    tokio::time::pause();
    let error = conninfo.connect("test").await.expect_err("no answer");
    assert!(matches!(error, ticketrail_conninfo::Error::Silence { seconds: 1 }), "{error}");
    let warnings: Vec<_> = warnings.try_iter().collect();
    assert!(matches!(&warnings[..], [one] if one.contains("chmod 600")), "{warnings:?}");
}
