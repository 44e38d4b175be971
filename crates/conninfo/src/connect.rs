//! Tries the hosts one after the other, each with and without TLS as `sslmode` says.

use std::net::IpAddr;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, SimpleQueryMessage};

use crate::error::cause;
use crate::hosts::Host;
use crate::tls::{Handshake, Mode, Tls};
use crate::{Conninfo, Error};

/// How long one address may take, login included, unless `connect_timeout` says so. A database that sleeps needs seconds.
const CONNECT: Duration = Duration::from_secs(10);

/// An open connection. It ends when its client is dropped and all answers are there.
#[derive(Debug)]
#[non_exhaustive]
pub struct Connection {
    /// For statements.
    pub client: Client,
    /// Ends the connection at once, also if the server never answers again.
    pub task: AbortHandle,
}

/// Why one address gave no connection.
enum Miss {
    /// Another host may do better.
    Unreachable(String),
    Silent(Duration),
    /// No other host is tried.
    Final(Error),
}

impl Conninfo {
    /// Connects. Files are read anew each time, so a password or a certificate can be replaced while a program runs.
    /// `application` is the name of the connection, unless a parameter gives one.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn connect(&self, application: &str) -> Result<Connection, Error> {
        self.check()?;
        let hosts = self.shuffled(self.hosts()?);
        let wishes = match self.text("target_session_attrs").unwrap_or("any") {
            "prefer-standby" => vec!["standby", "any"],
            wish => vec![wish],
        };
        let (mut misses, mut silence, mut is_all_silent) = (Vec::new(), Duration::ZERO, true);
        let tries: Vec<_> = wishes.into_iter().flat_map(|wish| hosts.iter().map(move |host| (wish, host))).collect();
        for (wish, host) in tries {
            let mut note = |miss| {
                let why = match miss {
                    Miss::Final(error) => return Err(error),
                    Miss::Silent(time) => {
                        silence = time;
                        format!("no answer within {} s", time.as_secs())
                    }
                    Miss::Unreachable(why) => {
                        is_all_silent = false;
                        why
                    }
                };
                misses.push(format!("{}: {why}", self.shown(host)));
                Ok(())
            };
            let resolved = async { host.addresses().await.map_err(|error| Miss::Unreachable(error.to_string())) };
            let addresses = self.in_time(resolved).await.or_else(|miss| note(miss).map(|()| Vec::new()))?;
            for address in self.shuffled(addresses) {
                let config = self.config(host, address, application)?;
                match self.in_time(async { fits(self.log_in(host, config).await?, wish).await }).await {
                    Ok(connection) => return Ok(connection),
                    Err(miss) => note(miss)?,
                }
            }
        }
        if is_all_silent {
            return Err(Error::Silence { seconds: silence.as_secs() });
        }
        misses.dedup();
        Err(Error::failed(misses.join("; ")).await)
    }

    fn shown(&self, host: &Host) -> String {
        if self.is_doubtful {
            "the host (in a password, write @ as %40 and / as %2F)".to_owned()
        } else {
            host.to_string()
        }
    }

    fn shuffled<T>(&self, mut all: Vec<T>) -> Vec<T> {
        if self.text("load_balance_hosts") == Some("random") {
            fastrand::shuffle(&mut all);
        }
        all
    }

    /// The value of a parameter that counts only above 0.
    fn positive(&self, name: &str) -> Option<u32> {
        u32::try_from(self.number(name)?).ok().filter(|number| *number > 0)
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Miss>>) -> Result<T, Miss> {
        let limit = match (self.number("connect_timeout"), self.positive("connect_timeout")) {
            (None, _) => CONNECT,
            (Some(_), Some(seconds)) => Duration::from_secs(seconds.into()),
            (Some(_), None) => return work.await,
        };
        timeout(limit, work).await.unwrap_or(Err(Miss::Silent(limit)))
    }

    /// What the driver needs for one address.
    fn config(&self, host: &Host, address: Option<IpAddr>, application: &str) -> Result<Config, Error> {
        let mut config = Config::new();
        match (address, host.name.strip_prefix('@')) {
            (Some(address), _) => config.host(address.to_string()),
            // A socket in the abstract namespace.
            #[cfg(unix)]
            (None, Some(name)) => config.host_path(format!("\0{name}")),
            (None, _) => config.host(&host.name),
        };
        let user = match self.text("user") {
            Some(user) => user.to_owned(),
            None => whoami::username().map_err(|_| Error::invalid("a user in the URL or in PGUSER", "none"))?,
        };
        let dbname = self.text("dbname").unwrap_or(&user);
        if let Some(password) = self.password([&host.in_passfile(), &host.port.to_string(), dbname, &user]) {
            config.password(password);
        }
        config.port(host.port).dbname(dbname).user(&user);
        let name = self.text("application_name").or(self.text("fallback_application_name")).unwrap_or(application);
        if !name.is_empty() {
            config.application_name(name);
        }
        if let Some(options) = self.text("options") {
            config.options(options);
        }
        config.channel_binding(match self.text("channel_binding") {
            Some("disable") => ChannelBinding::Disable,
            Some("require") => ChannelBinding::Require,
            _ => ChannelBinding::Prefer,
        });
        if self.text("sslnegotiation") == Some("direct") {
            config.ssl_negotiation(SslNegotiation::Direct);
        }
        config.keepalives(self.number("keepalives") != Some(0));
        if let Some(seconds) = self.positive("keepalives_idle") {
            config.keepalives_idle(Duration::from_secs(seconds.into()));
        }
        if let Some(seconds) = self.positive("keepalives_interval") {
            config.keepalives_interval(Duration::from_secs(seconds.into()));
        }
        if let Some(count) = self.positive("keepalives_count") {
            config.keepalives_retries(count);
        }
        if let Some(millis) = self.positive("tcp_user_timeout") {
            config.tcp_user_timeout(Duration::from_millis(millis.into()));
        }
        Ok(config)
    }

    /// Logs in at one address. `allow` and `prefer` have a second attempt, the other way.
    async fn log_in(&self, host: &Host, mut config: Config) -> Result<Connection, Miss> {
        let mode = if host.is_socket() { Mode::Disable } else { Mode::of(self).map_err(Miss::Final)? };
        config.ssl_mode(match mode {
            Mode::Disable | Mode::Allow => SslMode::Disable,
            Mode::Prefer => SslMode::Prefer,
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => SslMode::Require,
        });
        let first = match self.attempt(host, mode, &config).await {
            Ok(connection) => return Ok(connection),
            Err(first) => first,
        };
        let is_not_admitted = first.0.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION);
        // Unlike libpq, this does not go on in the clear after a wrong password, or after a handshake that failed for another
        // reason than the certificate: psql might have encrypted that connection.
        let other_way = match (mode, &first.1) {
            (Mode::Allow, _) if first.0.code().is_some() => SslMode::Prefer,
            (Mode::Prefer, Handshake::Done) if is_not_admitted => SslMode::Disable,
            (Mode::Prefer, Handshake::Distrusted(_)) => SslMode::Disable,
            _ => return Err(miss(first)),
        };
        match self.attempt(host, mode, config.ssl_mode(other_way)).await {
            Ok(connection) => {
                if mode == Mode::Prefer {
                    let why = if let Handshake::Distrusted(why) = first.1 { why } else { cause(&first.0) };
                    self.warn(format!(
                        "the connection to {} is not encrypted, as sslmode=prefer allows, since TLS failed: {why}",
                        self.shown(host)
                    ));
                }
                Ok(connection)
            }
            // The way that pg_hba.conf admits has the error that helps.
            Err(second)
                if second.0.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) && mode == Mode::Prefer =>
            {
                Err(miss(first))
            }
            Err(second) => Err(miss(second)),
        }
    }

    async fn attempt(&self, host: &Host, mode: Mode, config: &Config) -> Result<Connection, Failure> {
        let tls = Tls::new(self.clone(), mode, host.name.clone());
        match config.connect(tls.clone()).await {
            Ok((client, connection)) => Ok(Connection { client, task: tokio::spawn(connection).abort_handle() }),
            Err(error) => Err((error, tls.outcome())),
        }
    }
}

/// An attempt that failed, and how far its TLS had come.
type Failure = (tokio_postgres::Error, Handshake);

fn miss((error, handshake): Failure) -> Miss {
    match (handshake, error.code()) {
        (Handshake::Unusable(error), _) => Miss::Final(error),
        (Handshake::Distrusted(why), _) => Miss::Unreachable(why),
        (Handshake::Failed, _) => Miss::Unreachable(format!("TLS handshake: {}", cause(&error))),
        (_, Some(code)) if *code != SqlState::CANNOT_CONNECT_NOW => Miss::Final(Error::Failed(error)),
        _ => Miss::Unreachable(match &*cause(&error) {
            "unsupported authentication method" | "unsupported SASL mechanism" => {
                "the server asks for GSSAPI, SSPI or OAuth, which are not supported".to_owned()
            }
            "server did not use channel binding" => {
                "channel_binding=require needs TLS and SCRAM, but the server did not use both".to_owned()
            }
            why => why.to_owned(),
        }),
    }
}

/// Ends a connection that was not handed on, also one that waits for an answer.
struct Trial(Option<AbortHandle>);

impl Drop for Trial {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

/// Whether the session is as `target_session_attrs` wishes.
async fn fits(connection: Connection, wish: &str) -> Result<Connection, Miss> {
    if wish == "any" {
        return Ok(connection);
    }
    let mut trial = Trial(Some(connection.task.clone()));
    let sql = "SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only')";
    let answers = connection.client.simple_query(sql).await.map_err(|error| Miss::Unreachable(cause(&error)))?;
    trial.0 = None;
    let says = |column: usize, value| {
        let says = |answer: &_| matches!(answer, SimpleQueryMessage::Row(row) if row.try_get(column).ok() == Some(Some(value)));
        answers.iter().any(says)
    };
    let found = match wish {
        "primary" | "standby" if says(0, "t") => "standby",
        "primary" | "standby" => "primary",
        _ if says(1, "on") => "read-only",
        _ => "read-write",
    };
    if found == wish {
        return Ok(connection);
    }
    Err(Miss::Unreachable(format!("it is {found}, and target_session_attrs asks for {wish}")))
}
