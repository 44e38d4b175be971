//! The web console of Ticketrail. It is a client like any other: what it shows and does, the public API can show and do.
//!
//! [`router`] gives the pages, for a server to mount. Each page is HTML that needs no script. With the script, a page keeps its
//! numbers up to date over one stream of events.
//!
//! - `pages/`: a file for each page; `act`: what a person can do, each after a question; `find`: the search box;
//!   `choice`: an action on chosen rows;
//! - `look`: how a request becomes a page or a stream; `page`: the frame of all pages; `ui`, `text`, `chart`, `body`, `graph`:
//!   what pages are made of;
//! - `pulse`: the readings of all queues that pages share; `history`: their past;
//! - `hosting`: where the console is; `guard`: what keeps other sites out; `login`: who may use it.
//!
//! ```no_run
//! # use ticketrail_client::transport::Endpoint;
//! # use ticketrail_console::{Hosting, Login};
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Endpoint::from_static("http://127.0.0.1:50000").connect_lazy();
//! let console = ticketrail_console::router(node, Hosting::default(), Login::None)?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8080").await?;
//! axum::serve(listener, console).await?;
//! # Ok(())
//! # }
//! ```

mod act;
mod assets;
mod body;
mod chart;
mod choice;
mod clock;
mod find;
mod graph;
mod guard;
mod history;
mod hosting;
mod link;
mod login;
mod look;
mod page;
mod pages;
mod problem;
mod pulse;
mod rail;
mod text;
mod ui;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::from_fn_with_state;
use axum::response::Html;
use axum::routing::get;
use maud::html;
use parking_lot::Mutex;
use ticketrail_client::{Client, ClientBuilder, Error, RetryPolicy};
use tokio::sync::Semaphore;

use crate::guard::Guard;
pub use crate::guard::check_call;
use crate::history::History;
pub use crate::hosting::{ConsoleUrl, Hosting};
pub use crate::login::{Accounts, Locker, Lockers, Refusal};
use crate::login::{Person, Rights};
use crate::look::shows;
use crate::page::Tab;
use crate::pages::overview::Survey;
use crate::pulse::{Pulse, Sampler};

/// How long a page waits for an answer. A cluster that has just lost its leader has a new one by then.
const READ: Duration = Duration::from_secs(3);
/// How long a change waits. It covers a change of leader with a slow disk.
const CHANGE: Duration = Duration::from_secs(15);
/// How many pages are live at one time. Others can still be loaded again by hand.
const STREAMS: usize = 64;
/// The largest form, in bytes: a result of a step has at most 64 KiB, which can be three times as long in a form.
const FORM: usize = 256 << 10;

/// The node that a console shows.
pub type Node = ticketrail_client::transport::Channel;

/// What the consoles of all people share.
#[derive(Debug)]
struct Shared {
    node: Node,
    hosting: Hosting,
    history: Arc<Mutex<History>>,
    streams: Arc<Semaphore>,
}

impl Shared {
    fn new(node: Node, hosting: Hosting) -> Arc<Self> {
        Arc::new(Self { node, hosting, history: Arc::default(), streams: Arc::new(Semaphore::new(STREAMS)) })
    }
}

/// What the pages of one person share.
#[derive(Debug)]
struct Console {
    shared: Arc<Shared>,
    person: Option<Person>,
    /// Only a console with a login has them.
    rights: Option<Rights>,
    reader: Client,
    changer: Client,
    pulse: Arc<Pulse>,
    survey: tokio::sync::Mutex<Survey>,
    /// Only a console without a login has one.
    _sampler: Option<Sampler>,
}

impl Console {
    /// With `token`, the console may do what that token may. Must be called within a Tokio runtime.
    fn new(shared: &Arc<Shared>, token: Option<&str>, person: Option<Person>) -> Result<Self, Error> {
        let client = |timeout, wait_for_room| {
            let policy = RetryPolicy { timeout, wait_for_room, ..RetryPolicy::default() };
            let builder = Client::builder().channel(shared.node.clone()).retry(policy);
            token.into_iter().fold(builder, ClientBuilder::token).connect()
        };
        let pulse = Arc::new(Pulse::new(shared.history.clone(), person.is_none()));
        // A page makes many reads at once, so they wait for the quota of the person.
        let (reader, changer, survey) = (client(READ, true)?, client(CHANGE, false)?, tokio::sync::Mutex::default());
        Ok(Self { shared: shared.clone(), person, rights: None, reader, changer, pulse, survey, _sampler: None })
    }

    /// Reads the queues for the history, also while no page is open.
    fn sample(&self) -> Sampler {
        Sampler::start(self.pulse.clone(), self.reader.clone())
    }
}

/// Who may use a console.
#[derive(Clone)]
#[non_exhaustive]
pub enum Login {
    /// Everybody who reaches it.
    None,
    /// Those with a token that the cluster knows. They see and do what their token allows. The lockers keep their sessions.
    Token(Arc<dyn Accounts>, Arc<dyn Lockers>),
}

/// The console of the cluster that `node` belongs to. The node need not run yet: until then, pages say so.
///
/// The routes are `/`, `/assets/…`, `/do/…` and one for each page, all below the path of the console's URL. There is no fallback, so the
/// router can be merged with others. Must be called within a Tokio runtime. Dropping the router ends what it does in the background.
///
/// # Errors
/// [`Error::Config`] if no client can be made.
pub fn router(node: Node, hosting: Hosting, login: Login) -> Result<Router, Error> {
    let guard = Arc::new(Guard { hosting: hosting.clone(), has_login: matches!(login, Login::Token(..)) });
    let shared = Shared::new(node, hosting);
    let pages = match login {
        Login::None => {
            let console = Console::new(&shared, None, None)?;
            pages_of(Console { _sampler: Some(console.sample()), ..console })
        }
        Login::Token(accounts, lockers) => login::pages(shared.clone(), accounts, lockers)?,
    };
    Ok(below(shared.hosting.prefix(), pages.merge(assets::routes()))
        .route_layer(from_fn_with_state(guard, guard::guard)))
}

/// The same pages below a path.
fn below(prefix: &str, pages: Router) -> Router {
    if prefix.is_empty() {
        return pages;
    }
    // A redirect would never end behind a proxy that takes the prefix away.
    let signpost = html! {
        p { "The console is at " a href={ (prefix) "/" } { (prefix) "/" } "." }
        p.text { "If that link leads to this page again, configure the proxy to pass the path on unchanged." }
    };
    let signpost = Html(page::bare(prefix, "Ticketrail", &signpost).into_string());
    Router::new().route("/", get(signpost)).nest_service(prefix, pages)
}

/// The pages of one console.
fn pages_of(console: Console) -> Router {
    Router::new()
        .route("/", shows(Tab::Overview, pages::overview::show))
        .route("/queues", shows(Tab::Queues, pages::queues::show))
        .route("/queue", shows(Tab::Queues, pages::queue::show))
        .route("/message", shows(Tab::Queues, pages::message::show))
        .route("/message/body", get(pages::message::download))
        .route("/dead-letters", shows(Tab::DeadLetters, pages::dead_letters::show))
        .route("/dead-letters/redrive", pages::redrive::route())
        .route("/dead-letters/chosen", pages::dead_letters::chosen::route())
        .route("/sagas/chosen", pages::stuck::chosen::route())
        .route("/sagas", shows(Tab::Sagas, pages::sagas::show))
        .route("/sagas/migrate", pages::migrate::route())
        .route("/sagas/stuck", shows(Tab::Sagas, pages::stuck::show))
        .route("/sagas/stuck/{verb}", pages::stuck::act::route())
        .route("/saga", shows(Tab::Sagas, pages::saga::show))
        .route("/schedules", shows(Tab::Schedules, pages::schedules::list))
        .route("/schedule", shows(Tab::Schedules, pages::schedules::one))
        .route("/topics", shows(Tab::Topics, pages::topics::list))
        .route("/topic", shows(Tab::Topics, pages::topics::one))
        .route("/dependencies", shows(Tab::Dependencies, pages::dependencies::list))
        .route("/dependency", shows(Tab::Dependencies, pages::dependencies::one))
        .route("/singletons", shows(Tab::Singletons, pages::singletons::list))
        .route("/cluster", shows(Tab::Cluster, pages::cluster::show))
        .route("/audit", shows(Tab::Audit, pages::audit::show))
        .route("/search", get(pages::search::show))
        .route("/do/{verb}", act::acts())
        .layer(DefaultBodyLimit::max(FORM))
        .with_state(Arc::new(console))
}
