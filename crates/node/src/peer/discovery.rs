//! Finds nodes that the list of peers does not name, such as the pods that `kubectl scale` has added.

use std::fmt;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;

/// The addresses of the nodes, each as `HOST:PORT`. The error says in words why they are not known.
type Found = Result<Vec<String>, String>;

/// Looks up the nodes that exist at the moment. The default finds none.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Discovery(Option<Arc<dyn Fn() -> BoxFuture<'static, Found> + Send + Sync>>);

impl Discovery {
    /// Finds the addresses that `look_up` returns, each as `HOST:PORT`. Its error says in words why they are not known.
    pub fn new<F>(look_up: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Vec<String>, String>> + Send + 'static,
    {
        Self(Some(Arc::new(move || look_up().boxed())))
    }

    /// Finds all addresses of the DNS name in `HOST:PORT`.
    pub fn dns(service: String) -> Self {
        Self::new(move || {
            let service = service.clone();
            async move {
                let found = tokio::net::lookup_host(&service).await.map_err(|error| format!("{service}: {error}"))?;
                Ok(found.map(|address| address.to_string()).collect())
            }
        })
    }

    pub(crate) async fn addresses(&self) -> Found {
        match &self.0 {
            Some(look_up) => look_up().await,
            None => Ok(Vec::new()),
        }
    }
}

impl fmt::Debug for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Discovery")
    }
}
