//! `rail namespace`: the defaults for the queues of a namespace.

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::{Map, Value};
use ticketrail_client::{Admin, NamespaceInfo, QueueConfig};

use crate::confirm::{Sure, confirm};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format, Row};
use crate::settings::{self, SETTINGS, SettingsArgs};

#[derive(Debug, Args)]
pub(crate) struct NamespaceArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Set the defaults for queues that are created later; omitted settings are unchanged
    Set {
        /// The namespace
        name: String,
        /// Whether an enqueue creates a queue that does not exist [default: true]
        #[arg(long, value_name = "BOOL")]
        auto_create: Option<bool>,
        /// Reset settings that are not given to their built-in defaults
        #[arg(long)]
        reset: bool,
        #[command(flatten)]
        settings: Box<SettingsArgs>,
    },
    /// Show a namespace's defaults
    Show {
        /// The namespace
        name: String,
    },
    /// List the namespaces that have their own defaults
    #[command(visible_alias = "list")]
    Ls,
    /// Remove the defaults of a namespace; its queues are unchanged
    Delete {
        /// The namespace
        name: String,
        #[command(flatten)]
        sure: Sure,
    },
}

/// A namespace, as it is printed.
#[derive(Debug, Serialize)]
struct NamespaceView {
    name: String,
    configured: bool,
    auto_create: bool,
    /// The settings that differ from the built-in defaults, in the format of a file for `rail apply`.
    defaults: Map<String, Value>,
    #[serde(skip)]
    said: QueueConfig,
}

impl NamespaceView {
    fn new(info: NamespaceInfo) -> Self {
        Self {
            name: info.name,
            configured: info.configured,
            auto_create: info.auto_create,
            defaults: settings::write(&info.defaults),
            said: info.defaults,
        }
    }
}

impl Card for NamespaceView {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let makes = if self.auto_create { "make queues" } else { "are refused where there is no queue" };
        let mut fields = vec![("namespace", self.name.clone()), ("messages", makes.to_owned())];
        let said = |setting: &crate::settings::Setting| Some((setting.label, setting.text(&self.said)?));
        fields.extend(SETTINGS.iter().filter_map(said));
        fields.push(("all else", "as built in".to_owned()));
        fields
    }
}

impl Row for NamespaceView {
    const COLUMNS: &'static [&'static str] = &["NAME", "AUTO-CREATE", "DEFAULTS"];

    fn cells(&self) -> Vec<String> {
        let said = |setting: &crate::settings::Setting| Some(format!("{} {}", setting.name, setting.text(&self.said)?));
        let defaults: Vec<String> = SETTINGS.iter().filter_map(said).collect();
        vec![self.name.clone(), self.auto_create.to_string(), defaults.join(", ")]
    }
}

pub(crate) async fn run(args: NamespaceArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = carry_out(client.admin(), args.verb, format).await;
    client.close().await;
    done
}

async fn carry_out(admin: Admin, verb: Verb, format: Format) -> Result<Exit, Failure> {
    match verb {
        Verb::Set { name, settings, auto_create, reset } => {
            let mut defaults = QueueConfig::from(*settings);
            if !reset && auto_create.is_none() && defaults == QueueConfig::default() {
                let next = "see --help; `rail namespace delete` removes all defaults";
                return Err(Failure::usage("expected a default to set, but none is given", next));
            }
            let mut makes = auto_create.unwrap_or(true);
            if !reset {
                let found = admin.namespace(&name).await?;
                settings::fill(&mut defaults, &found.defaults);
                makes = auto_create.unwrap_or(found.auto_create);
            }
            admin.set_namespace(&name, defaults, makes).await?;
            show(&admin, &name, format).await
        }
        Verb::Show { name } => show(&admin, &name, format).await,
        Verb::Ls => {
            let lines: Vec<_> = admin.namespaces().await?.into_iter().map(NamespaceView::new).collect();
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say("no namespace has defaults of its own: all have the built-in ones");
            }
            Ok(Exit::Ok)
        }
        Verb::Delete { name, sure } => {
            let question = format!("remove the defaults of namespace {name}? its queues are unchanged");
            confirm(&sure, &question)?;
            admin.delete_namespace(&name).await?;
            show(&admin, &name, format).await
        }
    }
}

async fn show(admin: &Admin, name: &str, format: Format) -> Result<Exit, Failure> {
    let view = NamespaceView::new(admin.namespace(name).await?);
    output::card(format, &view)?;
    if !view.configured {
        output::say(format!("namespace {name} is not configured: it has the built-in defaults"));
    }
    Ok(Exit::Ok)
}
