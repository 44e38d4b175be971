//! Namespaces: the defaults for their queues.

use std::time::Duration;

use ticketrail_proto::methods::admin_service;
use ticketrail_proto::v1;

use crate::call::Attempt;
use crate::settings::QueueConfig;
use crate::{Admin, Error, Reason};

/// A namespace: the defaults for queues that are created in it later.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct NamespaceInfo {
    /// Its name.
    pub name: String,
    /// The settings that differ from the built-in defaults. An absent setting has its built-in default.
    pub defaults: QueueConfig,
    /// Whether an enqueue creates a queue that does not exist.
    pub auto_create: bool,
    /// Whether the namespace has its own defaults. If not, the built-in defaults apply.
    pub configured: bool,
}

impl NamespaceInfo {
    fn from_wire(info: v1::NamespaceInfo) -> Self {
        Self {
            name: info.name,
            defaults: QueueConfig::from_wire(info.defaults.unwrap_or_default()),
            auto_create: info.auto_create,
            configured: info.configured,
        }
    }
}

impl Admin {
    /// Sets the defaults for queues that are created later in a namespace. They replace the old ones. `auto_create`:
    /// whether an enqueue creates a queue that does not exist.
    ///
    /// ```no_run
    /// # use ticketrail_client::{Client, QueueConfig};
    /// # async fn example(client: Client) -> Result<(), ticketrail_client::Error> {
    /// let defaults = QueueConfig::default().max_depth(10_000).owner("shop");
    /// client.admin().set_namespace("shop", defaults, false).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for every change: see [`Error`].
    pub async fn set_namespace(&self, namespace: &str, defaults: QueueConfig, auto_create: bool) -> Result<(), Error> {
        let defaults = defaults.into_wire();
        let make = |attempt: Attempt| v1::SetNamespaceRequest {
            request_id: Some(attempt.id),
            namespace: namespace.to_owned(),
            defaults: Some(defaults.clone()),
            auto_create: Some(auto_create),
            validate_only: false,
        };
        let read = |_: v1::SetNamespaceResponse| Ok(Ok(()));
        self.client().changing().change(Duration::ZERO, make, admin_service::SET_NAMESPACE, read).await
    }

    /// Removes the defaults of a namespace. Its queues stay as they are.
    ///
    /// # Errors
    /// [`Reason::NamespaceNotFound`](crate::Reason::NamespaceNotFound) if it has none; otherwise as for every change.
    pub async fn delete_namespace(&self, namespace: &str) -> Result<(), Error> {
        let make = |attempt: Attempt| v1::DeleteNamespaceRequest {
            request_id: Some(attempt.id),
            namespace: namespace.to_owned(),
        };
        let read = |_: v1::DeleteNamespaceResponse| Ok(Ok(()));
        self.client().changing().change(Duration::ZERO, make, admin_service::DELETE_NAMESPACE, read).await
    }

    /// Shows the defaults of a namespace, also if it has only the built-in ones.
    ///
    /// # Errors
    /// As for every read.
    pub async fn namespace(&self, namespace: &str) -> Result<NamespaceInfo, Error> {
        let make = || v1::GetNamespaceRequest { namespace: namespace.to_owned(), stale_ok: false };
        match self.client().reading().read(make, admin_service::GET_NAMESPACE).await?.namespace {
            Some(info) => Ok(NamespaceInfo::from_wire(info)),
            None => Err(Error::Protocol { expected: "a namespace", found: "none".to_owned() }),
        }
    }

    /// Lists the namespaces that have their own defaults, by name. It reads page by page, at most 10,000 namespaces.
    ///
    /// # Errors
    /// As for every read.
    pub async fn namespaces(&self) -> Result<Vec<NamespaceInfo>, Error> {
        self.list_namespaces(v1::ListNamespacesRequest::default()).await
    }

    /// The names of the namespaces with anything that this client may view, and of those that its permissions name, sorted. It
    /// needs no leader, and may be a moment behind.
    ///
    /// # Errors
    /// As for every read.
    pub async fn namespace_names(&self) -> Result<Vec<String>, Error> {
        let request = v1::ListNamespacesRequest { in_use: true, stale_ok: true, ..Default::default() };
        Ok(self.list_namespaces(request).await?.into_iter().map(|namespace| namespace.name).collect())
    }

    /// Whether this client may view all names of its namespace. If not, something that a list lacks may still exist.
    ///
    /// # Errors
    /// As for every read.
    pub async fn views_all_names(&self) -> Result<bool, Error> {
        let make = || v1::ListQueuesRequest {
            namespace: self.client().namespace().to_owned(),
            page_size: 1,
            stale_ok: true,
            require_all: Some(true),
            ..Default::default()
        };
        match self.client().reading().read(make, admin_service::LIST_QUEUES).await {
            Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Ok(false),
            page => page.map(|_| true),
        }
    }

    async fn list_namespaces(&self, request: v1::ListNamespacesRequest) -> Result<Vec<NamespaceInfo>, Error> {
        let mut namespaces = Vec::new();
        let mut page_token = String::new();
        loop {
            let make = || v1::ListNamespacesRequest { page_size: 1_000, page_token: page_token.clone(), ..request };
            let page = self.client().reading().read(make, admin_service::LIST_NAMESPACES).await?;
            namespaces.extend(page.namespaces.into_iter().map(NamespaceInfo::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(namespaces);
            }
            page_token = page.next_page_token;
        }
    }
}
