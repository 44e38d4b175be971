//! Signing in: by authorization code with PKCE (RFC 7636), or on a device (RFC 8628).

use std::fmt;
use std::path::Path;

use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, DeviceAuthorizationUrl, EndpointNotSet,
    EndpointSet, ErrorResponse, ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken,
    RequestTokenError, Scope, StandardDeviceAuthorizationResponse, StandardRevocableToken, StandardTokenResponse,
    TokenResponse as _, TokenUrl,
};
use serde::{Deserialize, Serialize};

use crate::discovery::Metadata;
use crate::http::{self, Http};
use crate::{ConsoleClient, Error, Issuer};

/// The field that OpenID Connect adds to an answer with tokens.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct IdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

type TokenAnswer = StandardTokenResponse<IdToken, BasicTokenType>;

/// A client that knows the endpoint for tokens.
type Client = oauth2::Client<
    BasicErrorResponse,
    TokenAnswer,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

/// What a sign-in gives.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tokens {
    /// What the API takes. An access token may be opaque, or meant for the provider alone.
    pub id_token: String,
    /// What gets the next one.
    pub refresh_token: Option<String>,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens(hidden)")
    }
}

/// The start of a sign-in in a browser.
#[non_exhaustive]
pub struct Authorization {
    /// Where the browser goes.
    pub url: String,
    /// What it must come back with.
    pub state: String,
    /// The secret with which its code is redeemed.
    pub verifier: String,
}

/// The start of a sign-in on a device.
pub struct DeviceCode(StandardDeviceAuthorizationResponse);

impl DeviceCode {
    /// The page that the person opens.
    pub fn url(&self) -> &str {
        self.0.verification_uri_complete().map_or(self.0.verification_uri().as_str(), |url| url.secret())
    }

    /// What the person types or confirms there.
    pub fn user_code(&self) -> &str {
        self.0.user_code().secret()
    }
}

/// One client of one provider.
pub struct Flow {
    url: String,
    http: Http,
    metadata: Metadata,
    client: Client,
    prompt: Option<String>,
}

impl Flow {
    /// Asks the provider at `url` for its endpoints, as a client without a secret.
    ///
    /// # Errors
    /// If it does not answer, or cannot sign anybody in.
    pub async fn public(url: &str, ca_file: Option<&Path>, client_id: &str) -> Result<Self, Error> {
        let http = Http::new(url, ca_file)?;
        let metadata = Metadata::fetch(&http, url, None).await?;
        let tokens = TokenUrl::from_url(endpoint(url, &metadata.token_endpoint, "token_endpoint")?);
        let client = oauth2::Client::new(ClientId::new(client_id.to_owned())).set_token_uri(tokens);
        Ok(Self { url: url.to_owned(), http, metadata, client, prompt: None })
    }

    /// The same as the console.
    ///
    /// # Errors
    /// As for [`Flow::public`], or if the secret cannot be read.
    pub async fn of_console(issuer: &Issuer, console: &ConsoleClient) -> Result<Self, Error> {
        let mut flow = Self::public(&issuer.url, issuer.ca_file.as_deref(), &console.client_id).await?;
        flow.prompt.clone_from(&console.prompt);
        if let Some(path) = &console.client_secret_file {
            let methods = flow.metadata.token_endpoint_auth_methods_supported.as_ref();
            let has_basic = methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
            let client = flow.client.set_client_secret(ClientSecret::new(http::secret(path, "client_secret_file")?));
            flow.client = client.set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody });
        }
        Ok(flow)
    }

    /// Begins a sign-in, after which the browser comes back to `redirect`.
    ///
    /// # Errors
    /// If the provider has no page for it.
    pub fn authorize(&self, redirect: &str, scopes: &[String]) -> Result<Authorization, Error> {
        let page = endpoint(&self.url, &self.metadata.authorization_endpoint, "authorization_endpoint")?;
        let client =
            self.client.clone().set_auth_uri(AuthUrl::from_url(page)).set_redirect_uri(redirect_url(redirect)?);
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let request = client.authorize_url(CsrfToken::new_random).add_scopes(with_openid(scopes));
        let request = self.prompt.iter().fold(request, |request, prompt| request.add_extra_param("prompt", prompt));
        let (url, state) = request.set_pkce_challenge(challenge).url();
        Ok(Authorization { url: url.into(), state: state.into_secret(), verifier: verifier.into_secret() })
    }

    /// Redeems the code with which the browser has come back.
    ///
    /// # Errors
    /// If the provider refuses it, or does not answer.
    pub async fn redeem(&self, redirect: &str, code: &str, verifier: &str) -> Result<Tokens, Error> {
        let client = self.client.clone().set_redirect_uri(redirect_url(redirect)?);
        let request = client.exchange_code(AuthorizationCode::new(code.to_owned()));
        let request = request.set_pkce_verifier(PkceCodeVerifier::new(verifier.to_owned()));
        let http = self.http.clone();
        self.tokens(request.request_async(&move |request| http.clone().send(request)).await, None)
    }

    /// Gets new tokens.
    ///
    /// # Errors
    /// [`Error::Refused`]: the person must sign in again.
    pub async fn refresh(&self, refresh_token: &str) -> Result<Tokens, Error> {
        let (token, http) = (RefreshToken::new(refresh_token.to_owned()), self.http.clone());
        let send = move |request| http.clone().send(request);
        self.tokens(self.client.exchange_refresh_token(&token).request_async(&send).await, Some(refresh_token))
    }

    /// Begins a sign-in on a device.
    ///
    /// # Errors
    /// If the provider does not offer that to this client.
    pub async fn device_code(&self, scopes: &[String]) -> Result<DeviceCode, Error> {
        let at = endpoint(&self.url, &self.metadata.device_authorization_endpoint, "device_authorization_endpoint")?;
        let client = self.client.clone().set_device_authorization_url(DeviceAuthorizationUrl::from_url(at));
        let request = client.exchange_device_code().add_scopes(with_openid(scopes));
        let answer = request.request_async(&|request| self.http.clone().send(request)).await;
        answer.map(DeviceCode).map_err(|error| self.failed(error))
    }

    /// Waits until the person has confirmed the code.
    ///
    /// # Errors
    /// If the person declines, or the code expires.
    pub async fn await_confirmation(&self, code: &DeviceCode) -> Result<Tokens, Error> {
        let send = |request| self.http.clone().send(request);
        let request = self.client.exchange_device_access_token(&code.0);
        self.tokens(request.request_async(&send, tokio::time::sleep, None).await, None)
    }

    /// The page on which a person signs out of the provider itself.
    pub fn sign_out_url(&self) -> Option<String> {
        let mut url = http::url(self.metadata.end_session_endpoint.as_ref()?).ok()?;
        url.query_pairs_mut().append_pair("client_id", self.client.client_id());
        Some(url.into())
    }

    /// `refresh_token` stays in use if the answer has no new one.
    fn tokens<E: ErrorResponse + 'static>(
        &self,
        answer: Result<TokenAnswer, RequestTokenError<Error, E>>,
        refresh_token: Option<&str>,
    ) -> Result<Tokens, Error> {
        let answer = answer.map_err(|error| self.failed(error))?;
        let missing = || Error::Refused(format!("expected an ID token from {}, but its answer has none", self.url));
        let refresh_token = answer.refresh_token().map(|token| token.secret().as_str()).or(refresh_token);
        let id_token = answer.extra_fields().id_token.clone().ok_or_else(missing)?;
        Ok(Tokens { id_token, refresh_token: refresh_token.map(str::to_owned) })
    }

    fn failed<E: ErrorResponse + 'static>(&self, error: RequestTokenError<Error, E>) -> Error {
        let unreadable =
            |got: &str| Error::Unavailable(format!("expected an OAuth answer from {}, but {got}", self.url));
        match error {
            RequestTokenError::ServerResponse(refusal) => {
                let is_about_client = refusal.to_string().starts_with("invalid_client");
                let advice =
                    if is_about_client { "; check client_id and client_secret_file in the access file" } else { "" };
                Error::Refused(format!("{} refused: {refusal}{advice}", self.url))
            }
            RequestTokenError::Request(error) => error,
            // The parser's text may quote a token.
            RequestTokenError::Parse(..) => unreadable("got something else"),
            RequestTokenError::Other(text) => unreadable(&text),
        }
    }
}

fn endpoint(provider: &str, url: &Option<String>, name: &str) -> Result<oauth2::url::Url, Error> {
    let missing = || Error::Config(format!("expected {provider} to offer this sign-in, but it names no {name}"));
    http::url(url.as_ref().ok_or_else(missing)?)
}

fn redirect_url(url: &str) -> Result<RedirectUrl, Error> {
    RedirectUrl::new(url.to_owned()).map_err(|_| Error::Config(format!("expected the console's URL, but got {url:?}")))
}

fn with_openid(scopes: &[String]) -> impl Iterator<Item = Scope> {
    let others = scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
    ["openid"].into_iter().chain(others).map(|scope| Scope::new(scope.to_owned()))
}
