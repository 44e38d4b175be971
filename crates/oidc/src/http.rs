//! Requests to a provider.

use std::path::Path;
use std::time::Duration;

use oauth2::HttpResponse;
use oauth2::url::{Host, Url, form_urlencoded};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, RequestBuilder};
use serde::de::DeserializeOwned;
use ticketrail_input::pem::{self, Content};
use ticketrail_input::{limits, read_file, secret_file_name, text};

use crate::Error;

/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long connecting may take. It is shorter, so that a request that has never left is known as such.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The largest answer, in bytes. A description or a set of keys has a few thousand.
const ANSWER_BYTES: usize = 1 << 20;

/// Reads the URL of a provider. Whoever could change an answer on its way could sign in as anybody, so it needs TLS.
pub(crate) fn url(text: &str) -> Result<Url, Error> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "https" || (url.scheme() == "http" && is_local(url)));
    url.ok_or_else(|| Error::Config(format!("expected an https:// URL, or http:// on loopback, but got {text:?}")))
}

fn is_local(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(ip)) => ip.is_loopback(),
        Some(Host::Ipv6(ip)) => ip.is_loopback(),
        None => false,
    }
}

/// The secret in a file. `key` names the setting.
pub(crate) fn secret(path: &Path, key: &str) -> Result<String, Error> {
    let wrong = |cause: String| Error::Config(format!("read {} ({key}): {cause}", secret_file_name(path)));
    let bytes = read_file(path, limits::SECRET).map_err(|error| wrong(error.to_string()))?;
    Ok(text::decode(&bytes).map_err(|error| wrong(error.to_string()))?.trim().to_owned())
}

fn authorities(path: &Path) -> Result<Vec<Certificate>, Error> {
    let wrong =
        |cause: String| Error::Config(format!("read the provider's CAs in {}: {cause}", secret_file_name(path)));
    let bytes = read_file(path, limits::PEM).map_err(|error| wrong(error.to_string()))?;
    let pem = pem::clean(&bytes, Content::Certificates).map_err(|error| wrong(error.to_string()))?;
    Certificate::from_pem_bundle(pem.as_bytes()).map_err(|error| wrong(causes(&error)))
}

fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// The connections to one provider.
#[derive(Debug, Clone)]
pub(crate) struct Http(Client);

impl Http {
    pub(crate) fn new(provider: &str, ca_file: Option<&Path>) -> Result<Self, Error> {
        let provider = url(provider)?;
        // A redirect would take a code or a secret to another host.
        let mut builder = Client::builder().timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT).redirect(Policy::none());
        if is_local(&provider) {
            builder = builder.no_proxy();
        }
        if let Some(path) = ca_file {
            builder = builder.tls_certs_only(authorities(path)?);
        } else if provider.scheme() == "http" {
            // The machine then needs no certificates.
            builder = builder.tls_certs_only([]);
        }
        builder
            .build()
            .map(Self)
            .map_err(|error| Error::Config(format!("prepare TLS for {provider}: {}", causes(&error))))
    }

    /// Reads a JSON document.
    pub(crate) async fn get<T: DeserializeOwned>(&self, at: &str, token: Option<&str>) -> Result<T, Error> {
        // Kubernetes gives its keys only to those who accept the second type.
        let request = self.0.get(url(at)?).header("accept", "application/json, application/jwk-set+json");
        let answer = read(at, token.into_iter().fold(request, RequestBuilder::bearer_auth)).await?;
        let wrong = |got: String| Error::Unavailable(format!("expected a JSON document at {at}, but {got}"));
        if !answer.status().is_success() {
            return Err(wrong(format!("got {}", answer.status())));
        }
        serde_json::from_slice(answer.body()).map_err(|error| wrong(error.to_string()))
    }

    /// Posts a form. `login` is a name and a password for the header `authorization`.
    pub(crate) async fn post(
        &self,
        at: &Url,
        fields: &[(&str, &str)],
        login: Option<(String, String)>,
    ) -> Result<HttpResponse, Error> {
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let mut request = self.0.post(at.clone()).header("accept", "application/json");
        if let Some((name, password)) = login {
            request = request.basic_auth(name, Some(password));
        }
        read(at.as_str(), request.header("content-type", "application/x-www-form-urlencoded").body(form)).await
    }
}

async fn read(at: &str, request: RequestBuilder) -> Result<HttpResponse, Error> {
    let failed = |error: reqwest::Error| {
        // TLS has its own meaning of "issuer".
        let untrusted = "its CA is not trusted; name it in `ca_file`, or for `rail login` with --issuer-ca";
        let cause = causes(&error.without_url()).replace("UnknownIssuer", untrusted);
        Error::Unavailable(format!("expected an answer from {at}, but: {cause}"))
    };
    let mut response = request.send().await.map_err(failed)?;
    let mut answer = HttpResponse::new(Vec::new());
    (*answer.status_mut(), *answer.headers_mut()) = (response.status(), response.headers().clone());
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if answer.body().len() + chunk.len() > ANSWER_BYTES {
            return Err(Error::Unavailable(format!("expected at most 1 MiB from {at}, but got more")));
        }
        answer.body_mut().extend_from_slice(&chunk);
    }
    Ok(answer)
}
