//! The calls that take or return a deprecated type.

use std::future::IntoFuture;

use super::{NamespaceInfo, QueueInfo, QueuePage, QueueSettings};
use crate::queue::Calling;
use crate::{Admin, Error, ListQueues, Plan, QueueDetails, Validate};

impl Admin {
    /// Superseded by [`Admin::create_queue_with`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `create_queue_with`")]
    pub async fn create_queue(&self, queue: &str, settings: QueueSettings) -> Result<u64, Error> {
        self.create_queue_with(queue, settings.into()).await
    }

    /// Superseded by [`Admin::update_queue_with`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `update_queue_with`")]
    pub async fn update_queue(&self, queue: &str, settings: QueueSettings) -> Result<(), Error> {
        self.update_queue_with(queue, settings.into()).await
    }

    /// Superseded by [`Admin::set_namespace_with`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `set_namespace_with`")]
    pub async fn set_namespace(
        &self,
        namespace: &str,
        defaults: QueueSettings,
        auto_create: bool,
    ) -> Result<(), Error> {
        self.set_namespace_with(namespace, defaults.into(), auto_create).await
    }

    /// Superseded by [`Admin::describe_queue`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `describe_queue`")]
    pub async fn queue(&self, queue: &str) -> Result<QueueInfo, Error> {
        Ok(self.describe_queue(queue).await?.info)
    }

    /// Superseded by [`Admin::describe_queues`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `describe_queues`")]
    pub async fn queues(&self) -> Result<Vec<QueueInfo>, Error> {
        self.list_queues().all_pages().await
    }

    /// Superseded by [`Admin::list_queues`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `list_queues`")]
    pub async fn all_queues(&self) -> Result<Vec<QueueInfo>, Error> {
        self.list_queues().all_namespaces().all_pages().await
    }

    /// Superseded by [`Admin::describe_namespace`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `describe_namespace`")]
    pub async fn namespace(&self, namespace: &str) -> Result<NamespaceInfo, Error> {
        Ok(self.describe_namespace(namespace).await?.into())
    }

    /// Superseded by [`Admin::describe_namespaces`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `describe_namespaces`")]
    pub async fn namespaces(&self) -> Result<Vec<NamespaceInfo>, Error> {
        Ok(self.describe_namespaces().await?.into_iter().map(Into::into).collect())
    }
}

impl ListQueues {
    /// Superseded by [`ListQueues::all_details`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `all_details`")]
    pub async fn all_pages(self) -> Result<Vec<QueueInfo>, Error> {
        self.without_workers().all_details().await.map(infos)
    }
}

/// Superseded by [`ListQueues::details`].
impl IntoFuture for ListQueues {
    type Output = Result<QueuePage, Error>;
    type IntoFuture = Calling<QueuePage>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let page = self.without_workers().details().await?;
            Ok(QueuePage { queues: infos(page.queues), next: page.next })
        })
    }
}

fn infos(queues: Vec<QueueDetails>) -> Vec<QueueInfo> {
    queues.into_iter().map(|queue| queue.info).collect()
}

impl Validate<'_> {
    /// Superseded by [`Validate::create_queue_with`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `create_queue_with`")]
    pub async fn create_queue(&self, queue: &str, settings: QueueSettings) -> Result<(), Error> {
        self.create_queue_with(queue, settings.into()).await
    }

    /// Superseded by [`Validate::update_queue_with`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `update_queue_with`")]
    pub async fn update_queue(&self, queue: &str, settings: QueueSettings) -> Result<(), Error> {
        self.update_queue_with(queue, settings.into()).await
    }

    /// Superseded by [`Validate::set_namespace_with`].
    ///
    /// # Errors
    /// As for that call.
    #[deprecated(note = "use `set_namespace_with`")]
    pub async fn set_namespace(
        &self,
        namespace: &str,
        defaults: QueueSettings,
        auto_create: bool,
    ) -> Result<(), Error> {
        self.set_namespace_with(namespace, defaults.into(), auto_create).await
    }
}

impl Plan {
    /// Superseded by [`Plan::create_queue_with`].
    #[deprecated(note = "use `create_queue_with`")]
    pub fn create_queue(self, queue: impl Into<String>, settings: QueueSettings) -> Self {
        self.create_queue_with(queue, settings.into())
    }

    /// Superseded by [`Plan::update_queue_with`].
    #[deprecated(note = "use `update_queue_with`")]
    pub fn update_queue(self, queue: impl Into<String>, settings: QueueSettings) -> Self {
        self.update_queue_with(queue, settings.into())
    }

    /// Superseded by [`Plan::set_namespace_with`].
    #[deprecated(note = "use `set_namespace_with`")]
    pub fn set_namespace(self, defaults: QueueSettings, auto_create: bool) -> Self {
        self.set_namespace_with(defaults.into(), auto_create)
    }
}
