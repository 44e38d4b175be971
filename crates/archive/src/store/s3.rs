//! The settings of an S3 client, from the variables and files that other S3 tools use.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use configparser::ini::Ini;
use object_store::aws::{AmazonS3Builder, AwsCredential};
use object_store::{Certificate, ClientOptions, CredentialProvider};
use parking_lot::Mutex;

use super::clients::Clients;
use crate::Error;

/// How long a request may wait for its answer, or for the next bytes of it. A download as a whole has no limit.
const SILENCE: Duration = Duration::from_secs(30);

const KEY: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
/// The variables of each source of credentials that comes before a profile.
const BEFORE_PROFILE: [&[&str]; 3] = [&[KEY], &[SECRET], &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"]];
/// The same for those after it. They are only set in a container that has its own endpoint for credentials.
const AFTER_PROFILE: [&[&str]; 2] = [
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];
/// Keys of a profile whose credentials only AWS's own tools can fetch.
const INDIRECT: [&str; 4] = ["role_arn", "sso_session", "sso_start_url", "credential_process"];

/// Where credentials for S3 may come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Credentials {
    /// Variables, and the profiles in `~/.aws`.
    Environment,
    /// The machine's metadata service.
    Instance,
}

type Variables = BTreeMap<String, String>;

/// The variables of this process. One that is empty is not set.
pub(super) fn variables() -> Variables {
    let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?.trim().to_owned()))
    };
    std::env::vars_os().filter_map(text).filter(|(_, value)| !value.is_empty()).collect()
}

/// The keys of a profile, which another program may renew. The library renews those that it fetches itself.
struct ProfileKeys {
    given: Variables,
    last: Mutex<Arc<AwsCredential>>,
}

fn keys(variables: &Variables) -> Option<Arc<AwsCredential>> {
    let get = |name: &str| variables.get(name).cloned();
    Some(Arc::new(AwsCredential { key_id: get(KEY)?, secret_key: get(SECRET)?, token: get("AWS_SESSION_TOKEN") }))
}

#[async_trait::async_trait]
impl CredentialProvider for ProfileKeys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut last = self.last.lock();
        // A file that is being rewritten may have no keys. The last ones serve meanwhile.
        if let Some(keys) = settle(Credentials::Environment, self.given.clone()).ok().as_ref().and_then(keys) {
            *last = keys;
        }
        Ok(last.clone())
    }
}

/// The variables may hold secrets.
impl std::fmt::Debug for ProfileKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProfileKeys")
    }
}

pub(super) fn connect(bucket: &str, credentials: Credentials, given: Variables) -> Result<Clients, Error> {
    let variables = settle(credentials, given.clone())?;
    let mut client = ClientOptions::new().with_timeout_disabled().with_read_timeout(SILENCE);
    if endpoint(&variables).is_some_and(|endpoint| endpoint.starts_with("http://")) {
        // With fixed keys nothing is encrypted then, and the machine needs no certificates.
        client = client.with_allow_http(true).with_no_system_certificates(variables.contains_key(KEY));
    }
    if let Some(path) = variables.get("AWS_CA_BUNDLE") {
        let wrong =
            |cause: String| Error::Config(format!("expected certificates in {path} (AWS_CA_BUNDLE), but {cause}"));
        let pem = std::fs::read(path).map_err(|error| wrong(error.to_string()))?;
        let all = Certificate::from_pem_bundle(&pem).map_err(|error| wrong(error.to_string()))?;
        if all.is_empty() {
            return Err(wrong("it has none in PEM".to_owned()));
        }
        client = all.into_iter().fold(client, ClientOptions::with_root_certificate);
    }
    let mut builder = AmazonS3Builder::new().with_client_options(client);
    if let Some(keys) = keys(&variables).filter(|_| !given.contains_key(KEY)) {
        builder = builder.with_credentials(Arc::new(ProfileKeys { given, last: Mutex::new(keys) }));
    }
    for (name, value) in variables.iter().filter(|(name, _)| name.starts_with("AWS_")) {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    // A password may come before the host.
    let host =
        endpoint(&variables).and_then(|url| url.rsplit('@').next()).map(|host| host.trim_end_matches('/').to_owned());
    let built = Clients::of_bucket(builder.with_bucket_name(bucket), host);
    built.map_err(|error| Error::Config(format!("expected valid AWS_* variables, but {}", super::cause(&error))))
}

fn endpoint(variables: &Variables) -> Option<&String> {
    ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"].into_iter().find_map(|name| variables.get(name))
}

/// Adds what the profile says to the variables. Fails if the client would turn to the metadata service without being asked to.
fn settle(credentials: Credentials, mut variables: Variables) -> Result<Variables, Error> {
    let has = |variables: &Variables, sources: &[&[&str]]| {
        sources.iter().any(|names| names.iter().all(|name| variables.contains_key(*name)))
    };
    let (name, profile) = profile(&variables)?;
    let mut keys = vec![("ca_bundle", "AWS_CA_BUNDLE")];
    keys.extend((!variables.contains_key("AWS_DEFAULT_REGION")).then_some(("region", "AWS_REGION")));
    keys.extend(endpoint(&variables).is_none().then_some(("endpoint_url", "AWS_ENDPOINT_URL")));
    if credentials == Credentials::Instance {
        let sources = BEFORE_PROFILE.into_iter().chain(AFTER_PROFILE).flatten();
        sources.for_each(|name| drop(variables.remove(*name)));
    } else if !has(&variables, &BEFORE_PROFILE) {
        if let Some(key) = INDIRECT.into_iter().find(|key| profile.contains_key(*key)) {
            return Err(Error::Config(format!(
                "expected keys in the AWS profile {name}, but it has {key}; put its credentials into variables with \
                 `eval \"$(aws configure export-credentials --format env)\"`"
            )));
        }
        keys.extend([
            ("aws_access_key_id", KEY),
            ("aws_secret_access_key", SECRET),
            ("aws_session_token", "AWS_SESSION_TOKEN"),
        ]);
    }
    for (key, variable) in keys {
        if let Some(value) = profile.get(key) {
            variables.entry(variable.to_owned()).or_insert_with(|| value.clone());
        }
    }
    if credentials == Credentials::Environment && !has(&variables, &BEFORE_PROFILE) && !has(&variables, &AFTER_PROFILE)
    {
        return Err(Error::Config(format!(
            "expected credentials for S3, but found none: set {KEY} and {SECRET}, or AWS_PROFILE; for the role of this machine, \
             pass --credentials instance"
        )));
    }
    if endpoint(&variables).is_some_and(|endpoint| !is_url(endpoint)) {
        return Err(Error::Config(
            "expected http://HOST or https://HOST in AWS_ENDPOINT_URL, but it has something else".into(),
        ));
    }
    // They go into headers and host names, and the client panics at what those cannot hold.
    let sent = [KEY, "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION"];
    let is_odd =
        |name: &&str| variables.get(*name).is_some_and(|value| !value.bytes().all(|byte| byte.is_ascii_graphic()));
    match sent.into_iter().find(is_odd) {
        Some(name) => {
            Err(Error::Config(format!("expected one word in {name}, but it has spaces or special characters")))
        }
        None => Ok(variables),
    }
}

fn is_url(text: &str) -> bool {
    let has_scheme = text.starts_with("http://") || text.starts_with("https://");
    has_scheme && text.bytes().all(|byte| byte.is_ascii_graphic()) && reqwest::Url::parse(text).is_ok()
}

/// The name and the keys of the profile in use.
fn profile(variables: &Variables) -> Result<(String, Variables), Error> {
    let chosen = variables.get("AWS_PROFILE");
    let name = chosen.map_or("default", String::as_str);
    let (mut keys, mut is_found) = (Variables::new(), false);
    for (variable, file) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
        let home = variables.get("HOME").map(|home| PathBuf::from(home).join(".aws").join(file));
        let Some(path) = variables.get(variable).map(PathBuf::from).or(home).filter(|path| path.exists()) else {
            continue;
        };
        let wrong = |cause: String| Error::Config(format!("expected AWS profiles in {}, but {cause}", path.display()));
        let text = std::fs::read_to_string(&path).map_err(|error| wrong(error.to_string()))?;
        let mut ini = Ini::new_cs();
        ini.set_inline_comment_symbols(Some(&[]));
        let mut sections = ini.read(text.trim_start_matches('\u{feff}').to_owned()).map_err(wrong)?;
        for section in [name.to_owned(), format!("profile {name}")].iter().filter_map(|name| sections.remove(name)) {
            is_found = true;
            let set = section.into_iter().filter_map(|(key, value)| Some((key.to_ascii_lowercase(), value?)));
            keys.extend(set.filter(|(_, value)| !value.is_empty()));
        }
    }
    if chosen.is_some() && !is_found {
        return Err(Error::Config(format!("expected the profile {name} of AWS_PROFILE in ~/.aws, but there is none")));
    }
    Ok((name.to_owned(), keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settled(credentials: Credentials, variables: &[(&str, &str)]) -> Result<Variables, String> {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        let config = "[profile shop]\nregion = eu-west-1\ns3 =\n  max_queue_size = 1\n[profile sso]\nsso_session = a\n";
        std::fs::write(home.path().join(".aws/config"), config).unwrap();
        let keys = "\u{feff}[shop]\r\naws_access_key_id = AKID\r\naws_secret_access_key = a#b;c=\r\n";
        std::fs::write(home.path().join(".aws/credentials"), keys).unwrap();
        let all = variables.iter().copied().chain([("HOME", home.path().to_str().unwrap())]);
        settle(credentials, all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
            .map_err(|e| e.to_string())
    }

    #[test]
    fn variables_come_before_a_profile() {
        let found = settled(Credentials::Environment, &[("AWS_PROFILE", "shop")]).unwrap();
        assert_eq!([&found[KEY], &found[SECRET], &found["AWS_REGION"]], ["AKID", "a#b;c=", "eu-west-1"]);
        let found = settled(Credentials::Environment, &[("AWS_PROFILE", "shop"), (KEY, "other")]).unwrap();
        assert_eq!((found[KEY].as_str(), found.get(SECRET)), ("other", None), "the halves of two keys are not mixed");
    }

    #[test]
    fn the_metadata_service_is_left_as_the_source_only_on_request() {
        for half in [&[][..], &[("AWS_ROLE_ARN", "a")], &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", "a")]] {
            let error = settled(Credentials::Environment, half).unwrap_err();
            assert!(error.contains("found none") && error.contains("--credentials instance"), "{error}");
        }
        let asked = settled(Credentials::Instance, &[("AWS_PROFILE", "shop"), (KEY, "a"), (SECRET, "b")]).unwrap();
        assert!(!asked.contains_key(KEY) && !asked.contains_key(SECRET));
    }

    #[test]
    fn what_cannot_be_honoured_is_refused() {
        for (variables, cause) in [
            (&[("AWS_PROFILE", "sso")][..], "it has sso_session"),
            (&[("AWS_PROFILE", "nobody")], "profile nobody"),
            (&[(KEY, "a"), ("AWS_ENDPOINT_URL", "minio:9000")], "http://HOST"),
            (&[(KEY, "a\nb")], "one word in AWS_ACCESS_KEY_ID"),
        ] {
            let error = settled(Credentials::Environment, variables).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
