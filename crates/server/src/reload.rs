//! Files that are read again when they change, so that certificates and permissions are renewed without a restart.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use ticketrail_input::{limits, read_file, secret_file_name};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// How often the files are read.
pub(crate) const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// The files that are read again, and whether their newest contents count. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Files(Arc<Mutex<BTreeMap<&'static str, bool>>>);

impl Files {
    /// For each group of files, the setting that names the first one, and whether their newest contents are valid.
    pub(crate) fn valid(&self) -> Vec<(&'static str, bool)> {
        self.0.lock().iter().map(|(setting, is_valid)| (*setting, *is_valid)).collect()
    }

    /// Reports whether the newest contents are valid.
    pub(crate) fn set(&self, setting: &'static str, is_valid: bool) {
        self.0.lock().insert(setting, is_valid);
    }

    /// Reads `files`, and makes one value of their contents. The receiver gets a new one after each change. If the new contents are not
    /// valid, the last value stays, because that is better than none. `setting` names the first file in the configuration, and `what`
    /// names all of them in errors and in the log.
    pub(crate) async fn follow<T: Send + Sync + 'static>(
        &self,
        setting: &'static str,
        what: &'static str,
        files: Vec<PathBuf>,
        make: impl Fn(&[Vec<u8>]) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<watch::Receiver<Arc<T>>> {
        let contents = read(&files).await.with_context(|| format!("read {what}"))?;
        let named = || files.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
        let first = make(&contents).with_context(|| format!("read {what} from {}", named()))?;
        let (newest, told) = watch::channel(Arc::new(first));
        self.set(setting, true);
        let all = self.clone();
        tokio::spawn(renew(what, files, contents, make, newest, move |is_valid| all.set(setting, is_valid)));
        Ok(told)
    }
}

async fn read(files: &[PathBuf]) -> anyhow::Result<Vec<Vec<u8>>> {
    let read = |path: &PathBuf| read_file(path, limits::DOCUMENT).with_context(|| secret_file_name(path));
    let files = files.to_vec();
    tokio::task::spawn_blocking(move || files.iter().map(read).collect()).await?
}

/// Ends when nothing needs the value any more.
async fn renew<T>(
    what: &str,
    files: Vec<PathBuf>,
    mut contents: Vec<Vec<u8>>,
    make: impl Fn(&[Vec<u8>]) -> anyhow::Result<T>,
    newest: watch::Sender<Arc<T>>,
    tell: impl Fn(bool),
) {
    let mut rounds = interval(LOOK_AGAIN);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The last problem, so that it is logged once.
    let mut problem = String::new();
    loop {
        tokio::select! {
            () = newest.closed() => return,
            _ = rounds.tick() => {}
        }
        let renewed = match read(&files).await {
            // They may be the old ones again, after others that were not valid.
            Ok(changed) if changed == contents => {
                tell(true);
                if !std::mem::take(&mut problem).is_empty() {
                    tracing::info!("{what} is restored, and valid again");
                }
                continue;
            }
            Ok(changed) => {
                // Several files change one after the other. Those that do not fit together yet are read again.
                let made = make(&changed);
                if made.is_ok() {
                    contents = changed;
                }
                made
            }
            Err(error) => Err(error),
        };
        tell(renewed.is_ok());
        match renewed {
            Ok(value) => {
                tracing::info!("{what} has changed, and was reloaded");
                problem.clear();
                newest.send_replace(Arc::new(value));
            }
            Err(error) => {
                let text = format!("{error:#}");
                if text != problem {
                    tracing::error!(error = text, "{what} has changed, but is not valid; keeping the previous one");
                }
                problem = text;
            }
        }
    }
}
