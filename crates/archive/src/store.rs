//! A folder in object storage. Its errors name the object and the cause.

mod clients;
mod location;
mod s3;
mod upload;

use std::fmt;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetResult, ObjectStore, ObjectStoreExt as _, PutMode};

use self::clients::Clients;
pub use self::location::Location;
pub use self::s3::Credentials;
use crate::{Error, text};

/// A folder in S3 or on a disk. Clones share their connections.
#[derive(Debug, Clone)]
pub struct Store {
    clients: Arc<Clients>,
    is_patient: bool,
    prefix: Path,
    shown: String,
    /// The folder, if it is on a disk.
    folder: Option<PathBuf>,
}

impl Store {
    /// Prepares the connection. Nothing is sent or created yet.
    pub fn open(location: &Location, credentials: Credentials) -> Result<Self, Error> {
        let shown = location.to_string();
        let wrong = |error: &dyn fmt::Display| Error::Config(format!("expected a usable path in {shown}, but {error}"));
        match location {
            Location::S3 { bucket, prefix } => {
                let prefix = Path::parse(prefix).map_err(|error| wrong(&error))?;
                let clients = Arc::new(s3::connect(bucket, credentials, s3::variables())?);
                Ok(Self { clients, is_patient: false, prefix, shown, folder: None })
            }
            Location::Folder(path) => {
                let folder = resolved(path).map_err(|error| wrong(&error))?;
                let prefix = Path::from_absolute_path(&folder).map_err(|error| wrong(&error))?;
                let clients = Arc::new(Clients::only(Arc::new(LocalFileSystem::new().with_fsync(true))));
                Ok(Self { clients, is_patient: false, prefix, shown, folder: Some(folder) })
            }
        }
    }

    pub(crate) fn over(objects: Arc<dyn ObjectStore>) -> Self {
        let (clients, shown) = (Arc::new(Clients::only(objects)), "s3://orders/archive".to_owned());
        Self { clients, is_patient: false, prefix: Path::from("archive"), shown, folder: None }
    }

    /// A folder in this one.
    pub(crate) fn below(&self, name: &str) -> Self {
        let folder = self.folder.as_ref().map(|folder| folder.join(name));
        Self { prefix: self.path(name), shown: self.url(name), folder, ..self.clone() }
    }

    /// The same folder, where each request outlasts a minute of throttling.
    pub(crate) fn patient(&self) -> Self {
        Self { is_patient: true, ..self.clone() }
    }

    fn objects(&self) -> &Arc<dyn ObjectStore> {
        self.clients.get(self.is_patient)
    }

    /// Whether an error of this store may pass by itself, unlike a wrong path or bucket.
    pub(crate) fn is_outage(&self, error: &Error) -> bool {
        self.folder.is_none() && matches!(error, Error::Store(_)) && error.may_pass()
    }

    /// Whether the error of a read may be about that object alone, unlike throttling or a connection that fails.
    pub(crate) fn may_concern_one_object(&self, error: &Error) -> bool {
        // MinIO answers 503 for a damaged object. Only its message tells that from throttling.
        let signs = ["500 Internal", "403 Forbidden", "end of file before message length", "requested is unreadable"];
        error.is_of_store() && (self.folder.is_some() || signs.iter().any(|sign| error.to_string().contains(sign)))
    }

    fn path(&self, name: &str) -> Path {
        name.split('/').fold(self.prefix.clone(), |path, part| path.join(part))
    }

    /// An object's name, for people.
    pub(crate) fn url(&self, name: &str) -> String {
        if name.is_empty() { self.shown.clone() } else { format!("{}/{name}", self.shown) }
    }

    /// A URL that means the same in any working directory and environment. Links stay as they are, since their targets may be lost.
    pub(crate) fn full_url(&self) -> String {
        if let Some(endpoint) = &self.clients.endpoint {
            return format!("{self} at {endpoint}");
        }
        let path = self.folder.as_ref().and_then(|_| std::path::absolute(&self.shown).ok());
        path.map_or_else(|| self.shown.clone(), |path| path.display().to_string())
    }

    fn failed(&self, action: &str, name: &str) -> impl Fn(object_store::Error) -> Error + use<> {
        let expected = format!("expected to {action} {}", self.url(name));
        move |error| {
            let text = format!("{expected}, but {}", cause(&error));
            // Amazon refuses a session token with the status 400.
            let signs = ["403 Forbidden", "401 Unauthorized", "<Code>ExpiredToken<", "<Code>InvalidToken<"];
            let is_denied = signs.iter().any(|sign| error.to_string().contains(sign));
            if is_denied { Error::Denied(text) } else { Error::Store(text) }
        }
    }

    /// Makes sure that a folder on a disk exists. Only this user can read one that is new.
    pub(crate) fn prepare(&self) -> Result<(), Error> {
        let Some(folder) = &self.folder else { return Ok(()) };
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder);
        made.map_err(|error| Error::Store(format!("expected to create {self}, but {error}")))
    }

    /// Refuses a store that lets an object be created twice. Two archivers would overwrite each other there.
    pub(crate) async fn probe(&self) -> Result<(), Error> {
        self.prepare()?;
        let name = format!("probe-{}", text::unique());
        self.create(&name, Bytes::from_static(b"1")).await?;
        let is_overwritten = self.create(&name, Bytes::from_static(b"2")).await?;
        // A store that allows no deletion can still hold an archive. Pruning reports it.
        let _ = self.delete(&name).await;
        if is_overwritten {
            let text = format!(
                "expected {self} to honour conditional writes (If-None-Match), but it has overwritten an object"
            );
            return Err(Error::Config(text));
        }
        Ok(())
    }

    /// Fails while the store takes no writes. Without the permission to delete, this leaves a small object.
    pub(crate) async fn require_writes(&self) -> Result<(), Error> {
        let name = format!("probe-{}", text::unique());
        self.create(&name, Bytes::from_static(b"1")).await?;
        let _ = self.delete(&name).await;
        Ok(())
    }

    /// Creates an object. `false`: the name is taken, perhaps by an attempt of this call whose reply was lost; or S3 has answered 409,
    /// because another write of it was under way.
    pub(crate) async fn create(&self, name: &str, bytes: Bytes) -> Result<bool, Error> {
        let path = self.path(name);
        let put = || self.objects().put_opts(&path, bytes.clone().into(), PutMode::Create.into());
        let mut result = put().await;
        if result.as_ref().is_err_and(|error| self.clients.adapt_to(error)) {
            result = put().await;
        }
        match result {
            Ok(_) => Ok(true),
            Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(self.failed("write", name)(error)),
        }
    }

    /// Creates an object unless it exists, and returns what it holds then.
    pub(crate) async fn claim(&self, name: &str, bytes: Bytes) -> Result<Bytes, Error> {
        if self.create(name, bytes.clone()).await? {
            return Ok(bytes);
        }
        let gone = || Error::Store(format!("expected to write {}, but it is neither free nor there", self.url(name)));
        self.get(name).await?.ok_or_else(gone)
    }

    fn found<T>(&self, name: &str, result: object_store::Result<T>) -> Result<Option<T>, Error> {
        match result {
            Ok(found) => Ok(Some(found)),
            Err(error @ object_store::Error::NotFound { .. }) if !error.to_string().contains("NoSuchBucket") => {
                Ok(None)
            }
            Err(error) => Err(self.failed("read", name)(error)),
        }
    }

    async fn begin_get(&self, name: &str) -> Result<Option<GetResult>, Error> {
        let result = self.objects().get(&self.path(name)).await;
        let text = result.as_ref().err().map(ToString::to_string).unwrap_or_default();
        // A proxy such as Traefik answers 404 while the store behind it is down.
        if text.contains("404 Not Found") && !text.contains("NoSuch") && Box::pin(self.is_listed(name)).await? {
            // It may have been written just now.
            return self.objects().get(&self.path(name)).await.map(Some).map_err(self.failed("read", name));
        }
        self.found(name, result)
    }

    /// Whether the store lists this object. Only a bucket's listings are sorted.
    pub(crate) async fn is_listed(&self, name: &str) -> Result<bool, Error> {
        let mut names = self.list(name.get(..name.len().saturating_sub(1)));
        while let Some(found) = names.try_next().await? {
            if found == name || self.folder.is_none() && found.as_str() > name {
                return Ok(found == name);
            }
        }
        Ok(false)
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Option<Bytes>, Error> {
        self.get_up_to(name, u64::MAX).await
    }

    /// `None`: there is no such object, or it is larger.
    pub(crate) async fn get_up_to(&self, name: &str, bytes: u64) -> Result<Option<Bytes>, Error> {
        let Some(begun) = self.begin_get(name).await?.filter(|begun| begun.meta.size <= bytes) else { return Ok(None) };
        begun.bytes().await.map(Some).map_err(self.failed("read", name))
    }

    /// The bytes of a large object.
    pub(crate) async fn download(&self, name: &str) -> Result<Option<BoxStream<'static, Result<Bytes, Error>>>, Error> {
        Ok(self.begin_get(name).await?.map(|begun| begun.into_stream().map_err(self.failed("read", name)).boxed()))
    }

    pub(crate) async fn exists(&self, name: &str) -> Result<bool, Error> {
        Ok(self.found(name, self.objects().head(&self.path(name)).await)?.is_some())
    }

    /// What tells an object from its copies, by whichever endpoint or mount it is reached.
    pub(crate) async fn identity(&self, name: &str) -> Result<Option<String>, Error> {
        let Some(found) = self.begin_get(name).await? else { return Ok(None) };
        let Some(folder) = &self.folder else {
            return Ok(Some(format!("{} {}", self.url(name), found.meta.last_modified.timestamp())));
        };
        let unread = |error| Error::Store(format!("expected to read {}, but {error}", self.url(name)));
        // A copy by hard links shares the files, but not the folders.
        let file = tokio::fs::metadata(folder.join(name)).await.map_err(unread)?.ino();
        Ok(Some(format!("{file} {}", tokio::fs::metadata(folder).await.map_err(unread)?.ino())))
    }

    /// The names of the objects below this folder that sort after `after`, in any order.
    pub(crate) fn list(&self, after: Option<&str>) -> BoxStream<'static, Result<String, Error>> {
        self.sizes(after).map_ok(|(name, _)| name).boxed()
    }

    /// The same names, each with the size of its object.
    pub(crate) fn sizes(&self, after: Option<&str>) -> BoxStream<'static, Result<(String, u64), Error>> {
        let all = match after {
            Some(after) => self.objects().list_with_offset(Some(&self.prefix), &self.path(after)),
            None => self.objects().list(Some(&self.prefix)),
        };
        let depth = self.prefix.parts_count();
        let name = move |path: Path| {
            path.parts().skip(depth).map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/")
        };
        // With versioning, SeaweedFS also lists `after` itself.
        let after = after.map(|after| self.path(after));
        let all = all.try_filter(move |object| std::future::ready(Some(&object.location) > after.as_ref()));
        all.map_ok(move |object| (name(object.location), object.size)).map_err(self.failed("list", "")).boxed()
    }

    /// The names of the folders in this one, sorted.
    pub(crate) async fn folders(&self) -> Result<Vec<String>, Error> {
        let found = self.objects().list_with_delimiter(Some(&self.prefix)).await.map_err(self.failed("list", ""))?;
        let mut names: Vec<_> = found.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), Error> {
        self.delete_all(futures::stream::iter([Ok(name.to_owned())])).await
    }

    /// Deletes objects, many in one request. Another process may have deleted them already.
    pub(crate) async fn delete_all(&self, names: impl Stream<Item = Result<String, Error>>) -> Result<(), Error> {
        let mut batches = std::pin::pin!(names.try_chunks(1_000));
        while let Some(batch) = batches.try_next().await.map_err(|error| error.1)? {
            let paths: Vec<_> = batch.iter().map(|name| Ok(self.path(name))).collect();
            let mut deleted = self.objects().delete_stream(futures::stream::iter(paths).boxed());
            while let Some(result) = deleted.next().await {
                match result {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(self.failed("delete objects in", "")(error)),
                }
            }
        }
        Ok(())
    }

    /// Deletes this folder with all that is in it.
    pub(crate) async fn remove(&self) -> Result<(), Error> {
        let Some(folder) = &self.folder else { return self.delete_all(self.list(None)).await };
        match tokio::fs::remove_dir_all(folder).await {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::Store(format!("expected to delete {self}, but {error}")))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

/// An absolute path without `..`, of which the end need not exist.
fn resolved(path: &std::path::Path) -> std::io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Err(error), Some(parent), Some(name)) if error.kind() == std::io::ErrorKind::NotFound => {
            Ok(resolved(parent)?.join(name))
        }
        (result, _, _) => result,
    }
}

/// An error with all its causes. Of an answer from S3 it keeps the code and the message: the rest can repeat the request's credentials.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = String::new();
    for part in std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string) {
        if !text.contains(&part) {
            text = if text.is_empty() { part } else { format!("{text}: {part}") };
        }
    }
    let field = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let said = [field("Code"), field("Message")].into_iter().flatten().collect::<Vec<_>>().join(": ");
    let markup = ["<?xml", "<Error", "<html", "<!DOCTYPE"].iter().filter_map(|start| text.find(start)).min();
    // The library's own preamble says nothing that the request does not.
    let request = text[..markup.unwrap_or(text.len())].rsplit("Error performing ").next().unwrap_or_default();
    // These are the words of rustls for an answer that is not TLS.
    let hint =
        if text.contains("InvalidContentType") { "; if the store has no TLS, its URL begins with http://" } else { "" };
    format!("{}{hint}", format!("{request}{said}").trim_end_matches([':', ' ', '\n']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_of_s3_is_cut_to_its_code_and_message() {
        let answer = "Generic S3 error: Error performing PUT http://store/a in 2ms - Server returned non-2xx status code: 403 \
            Forbidden: <?xml version=\"1.0\"?>\n<Error><Code>SignatureDoesNotMatch</Code><Message>Check your key.</Message>\
            <CanonicalRequest>x-amz-security-token:hush</CanonicalRequest></Error>";
        assert_eq!(
            cause(&std::io::Error::other(answer)),
            "PUT http://store/a in 2ms - Server returned non-2xx status code: 403 Forbidden: SignatureDoesNotMatch: Check your key."
        );
    }

    #[test]
    fn a_refused_token_is_no_outage_but_may_be_renewed() {
        let store = Store::over(Arc::new(object_store::memory::InMemory::new()));
        for (code, is_outage) in [("ExpiredToken", false), ("InvalidToken", false), ("RequestTimeout", true)] {
            let source = format!("400 Bad Request: <Error><Code>{code}</Code></Error>").into();
            let error = store.failed("write", "a")(object_store::Error::Generic { store: "S3", source });
            assert_eq!((store.is_outage(&error), error.may_pass()), (is_outage, true), "{code}");
        }
    }

    #[test]
    fn an_object_that_minio_cannot_read_is_told_from_throttling() {
        let store = Store::over(Arc::new(object_store::memory::InMemory::new()));
        for (said, is_one) in [("Resource requested is unreadable", true), ("Please reduce your request rate", false)] {
            let source = format!("503 Service Unavailable: <Error><Message>{said}</Message></Error>").into();
            let error = store.failed("read", "a")(object_store::Error::Generic { store: "S3", source });
            assert_eq!(store.may_concern_one_object(&error), is_one, "{said}");
        }
    }

    #[test]
    fn the_full_url_of_a_relative_path_has_the_working_directory() {
        let store = Store::open(&Location::Folder("./archive".into()), Credentials::Environment).unwrap();
        assert_eq!(store.below("a").full_url(), format!("{}/archive/a", std::env::current_dir().unwrap().display()));
    }

    #[tokio::test]
    async fn a_folder_lists_each_file_whatever_its_order() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&Location::Folder(folder.path().into()), Credentials::Environment).unwrap();
        let names = ["a3", "a1", "a5", "a2", "a4"];
        for name in names {
            store.create(name, Bytes::new()).await.unwrap();
        }
        for name in names {
            assert!(store.is_listed(name).await.unwrap(), "{name}");
        }
    }

    #[test]
    fn a_store_without_tls_is_named_as_such() {
        let error = std::io::Error::other("error sending request: received corrupt message of type InvalidContentType");
        assert!(cause(&error).ends_with("InvalidContentType; if the store has no TLS, its URL begins with http://"));
    }

    #[tokio::test]
    async fn a_folder_with_any_name_is_private_and_keeps_what_was_created_first() {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("a")).unwrap();
        let store = Store::open(&Location::Folder(dir.path().join("a/../caf\u{e9} 100% #a")), Credentials::Environment)
            .unwrap();
        assert_eq!(store.folders().await.unwrap(), [""; 0]);
        store.probe().await.unwrap();
        let folder = dir.path().join("caf\u{e9} 100% #a");
        assert_eq!(folder.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(store.claim("b/c", "1".into()).await.unwrap(), "1");
        assert_eq!(store.claim("b/c", "2".into()).await.unwrap(), "1");
        assert_eq!(std::fs::read(folder.join("b/c")).unwrap(), b"1");
        assert_eq!(store.list(None).try_collect::<Vec<_>>().await.unwrap(), ["b/c"]);
        store.below("b").remove().await.unwrap();
        assert_eq!(std::fs::read_dir(folder).unwrap().count(), 0);
    }
}
