//! Connects to PostgreSQL as `psql` does.
//!
//! A connection string, the `PG*` variables, and the files that libpq reads mean here what they mean there. What is not
//! supported is refused by name. The driver, `tokio-postgres`, gets one address at a time and speaks the protocol.
//!
//! ```no_run
//! use ticketrail_conninfo::Conninfo;
//!
//! # async fn example() -> Result<(), ticketrail_conninfo::Error> {
//! let conninfo = Conninfo::parse("postgres://shop@db.example/shop")?.environment(ticketrail_conninfo::variable)?;
//! let connection = conninfo.connect("shop").await?;
//! # Ok(())
//! # }
//! ```

mod connect;
mod error;
mod files;
mod hosts;
mod parameters;
mod passfile;
mod service;
mod syntax;
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

pub use self::connect::Connection;
pub use self::error::Error;
use self::parameters::{PARAMETERS, Parameter};

/// Variables that set something in the session.
const SETTINGS: [(&str, &str); 3] = [("PGDATESTYLE", "datestyle"), ("PGTZ", "timezone"), ("PGGEQO", "geqo")];
/// The most warnings that are remembered, so that each is given once.
const WARNINGS: usize = 64;

/// Reads a variable of this process, for [`Conninfo::environment`].
pub fn variable(name: &str) -> Option<String> {
    match std::env::var_os(name) {
        Some(value) => Some(value.to_string_lossy().into_owned()),
        None if name == "HOME" => std::env::home_dir().map(|home| home.to_string_lossy().into_owned()),
        None => None,
    }
}

/// Where a database is, and how to connect to it.
#[derive(Clone)]
pub struct Conninfo {
    values: BTreeMap<&'static str, Vec<u8>>,
    /// The folder with the default files. `None`: none of them is read.
    home: Option<PathBuf>,
    settings: Vec<(&'static str, String)>,
    /// The host and the port may be pieces of a password, so they are not shown.
    is_doubtful: bool,
    report: Arc<dyn Fn(&str) + Send + Sync>,
    warned: Arc<Mutex<BTreeSet<String>>>,
}

impl fmt::Debug for Conninfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Conninfo").field("given", &self.values.keys()).finish_non_exhaustive()
    }
}

impl Conninfo {
    /// Reads a URL, `name=value` pairs, or the name of a database. It looks at no variable and no file.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the text is none of these, or has a parameter or a value that is not supported.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let syntax::Parsed { pairs, is_doubtful } = syntax::parse(text)?;
        let (values, settings, warned) = Default::default();
        let mut conninfo = Self { values, home: None, settings, is_doubtful, report: Arc::new(|_| {}), warned };
        // The last one of a name counts.
        for (name, value) in pairs.into_iter().rev() {
            conninfo.add(&name, value, "the connection string")?;
        }
        Ok(conninfo)
    }

    /// Calls `report` once for each thing that `psql` would accept, but that is probably not meant: a client certificate that is
    /// named and missing, or a connection that ends up without TLS because a certificate is wrong.
    pub fn report(mut self, report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.report = Arc::new(report);
        self
    }

    /// Takes what is missing from the service file, and then from the `PG*` variables. From here on, the default files in `HOME`
    /// count, too. `variable` reads one variable; an empty one counts as unset, unless it is about TLS.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a value is not supported, a service is not defined, or parameters contradict each other.
    pub fn environment(mut self, variable: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let is_empty = |name: &str| variable(name).is_some_and(|value| value.is_empty());
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        self.home = variable("HOME").map(PathBuf::from);
        let (first, others): (Vec<_>, Vec<_>) = PARAMETERS.iter().partition(|one| one.name.starts_with("service"));
        self.add_variables(&first, variable)?;
        self.add_service(variable("PGSYSCONFDIR"))?;
        let is_about_tls = |one: &&Parameter| one.variable.starts_with("PGSSL") || one.name == "channel_binding";
        let mut open = PARAMETERS.iter().filter(is_about_tls).filter(|one| !self.values.contains_key(one.name));
        if let Some(empty) = open.find(|one| is_empty(one.variable)) {
            return Err(Error::invalid("a value, or no variable at all", format!("an empty {}", empty.variable)));
        }
        self.add_variables(&others, variable)?;
        if variable("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
            self.add("sslmode", "require".into(), "PGREQUIRESSL")?;
        }
        let set =
            |(name, setting)| Some((setting, variable(name).filter(|value| !value.eq_ignore_ascii_case("default"))?));
        self.settings = SETTINGS.into_iter().filter_map(set).collect();
        self.check()?;
        let has_authority = self.path("sslrootcert", ".postgresql/root.crt").is_some_and(|path| path.exists());
        if self.text("sslmode") == Some("require") && !has_authority && variable("SSL_CERT_FILE").is_some() {
            self.warn(
                "sslmode=require accepts any certificate; SSL_CERT_FILE counts only with sslrootcert=system".into(),
            );
        }
        Ok(self)
    }

    /// Statements for the start of each transaction, each with its semicolon: what `PGTZ`, `PGDATESTYLE` and `PGGEQO` ask for.
    /// They are not set for the session, which a pooler may share with others.
    pub fn local_settings(&self) -> String {
        let quoted = |value: &str| value.replace('\\', "\\\\").replace('\'', "''");
        self.settings.iter().map(|(name, value)| format!("SET LOCAL {name} = E'{}';", quoted(value))).collect()
    }

    fn add_variables(&mut self, all: &[&Parameter], variable: impl Fn(&str) -> Option<String>) -> Result<(), Error> {
        for parameter in all.iter().filter(|parameter| !parameter.variable.is_empty()) {
            let Some(value) = variable(parameter.variable) else { continue };
            match self.add(parameter.name, value.into(), parameter.variable) {
                // It describes the terminal of psql. What is stored is the same whatever it says.
                Err(_) if parameter.name == "client_encoding" => {
                    self.warn("PGCLIENTENCODING is not supported: text is exchanged as UTF-8".to_owned());
                }
                added => added?,
            }
        }
        Ok(())
    }

    /// Sets a parameter, unless it has a value.
    fn add(&mut self, name: &str, value: Vec<u8>, origin: &str) -> Result<(), Error> {
        let (name, value) = match name {
            "requiressl" => ("sslmode", if value.starts_with(b"1") { "require" } else { "prefer" }.into()),
            // The driver's name for it.
            "keepalives_retries" => ("keepalives_count", value),
            _ => (name, value),
        };
        let Some(parameter) = Parameter::named(name) else {
            // What does not look like a name may be the second half of a password.
            let is_name = (3..40).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphabetic() || c == '_');
            let name = if is_name && !self.is_doubtful { name } else { "another one" };
            return Err(Error::invalid("only parameters that psql knows", format!("{name} in {origin}")));
        };
        if !self.values.contains_key(name) {
            parameter.check(&value, origin)?;
            self.values.insert(parameter.name, value);
        }
        Ok(())
    }

    /// Whether the parameters fit together.
    fn check(&self) -> Result<(), Error> {
        // The server would quote it in its refusal.
        let has_password = |text: &str| text.contains("://") || text.contains("password=");
        if let Some(name) = ["dbname", "user"].into_iter().find(|name| self.text(name).is_some_and(has_password)) {
            return Err(Error::invalid("a name", format!("a connection string in {name}, or in its variable")));
        }
        self.hosts()?;
        tls::Mode::of(self).map(drop)
    }

    /// `None`: it is not given, or is empty.
    fn text(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.values.get(name)?).ok().filter(|text| !text.is_empty())
    }

    fn number(&self, name: &str) -> Option<i32> {
        self.text(name)?.trim().parse().ok()
    }

    /// The file that a parameter names, or the default one in the home folder.
    fn path(&self, name: &str, default: &str) -> Option<PathBuf> {
        self.text(name).map(PathBuf::from).or_else(|| Some(self.home.as_ref()?.join(default)))
    }

    fn warn(&self, text: String) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.len() < WARNINGS && warned.insert(text.clone()) {
            (self.report)(&text);
        }
    }
}

#[cfg(test)]
mod tests;
