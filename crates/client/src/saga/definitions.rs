//! Storing, showing, listing and deleting definitions.

use std::time::{Duration, SystemTime};

use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;

use super::Definition;
use crate::call::Attempt;
use crate::{Admin, Client, Error, Position, Validate, wire};

/// A definition that was stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredDefinition {
    /// Its version, from 1.
    pub version: u32,
    /// Whether it equals the version that was there before. Then nothing has changed.
    pub unchanged: bool,
    /// The log position of the change.
    pub position: Position,
}

/// A stored definition, and how many sagas it has.
#[derive(Debug, Clone, PartialEq)]
pub struct DefinitionInfo {
    /// The definition.
    pub definition: Definition,
    /// Its version, from 1.
    pub version: u32,
    /// When this version was stored.
    pub created_at: SystemTime,
    /// Unfinished sagas of all its versions.
    pub unfinished: u64,
    /// How many of these sagas have a step that needs a person.
    pub stuck: u64,
    /// Sagas that were completed, since the definition was first stored.
    pub completed: u64,
    /// Sagas that had started and were undone, since then.
    pub compensated: u64,
}

impl DefinitionInfo {
    fn from_wire(info: v1::SagaDefinitionInfo) -> Self {
        Self {
            definition: info.definition.unwrap_or_default().into(),
            version: info.version,
            created_at: wire::some_time(info.created_at),
            unfinished: info.unfinished,
            stuck: info.stuck,
            completed: info.completed,
            compensated: info.compensated,
        }
    }
}

impl Admin {
    /// Stores the definition of a saga. If it differs from the newest version, it becomes the next version. Sagas that
    /// have started keep their version until [`Admin::migrate_sagas`] moves them.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ticketrail_client::saga::{Definition, Step};
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let definition = Definition::new("refund")
    ///     .deadline(Duration::from_secs(86_400))
    ///     .step(Step::queue("pay-back", "payment.refund").pivot())
    ///     .step(Step::queue("tell", "notify.refund"));
    /// let stored = client.admin().put_saga_definition(definition).await?;
    /// println!("version {}", stored.version);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::Invalid`](crate::Reason::Invalid) if the steps do not fit together: the text says what to change.
    /// [`Reason::SagasFull`](crate::Reason::SagasFull) if there are too many definitions, or versions of this one.
    /// Otherwise as for every change.
    pub async fn put_saga_definition(&self, definition: Definition) -> Result<StoredDefinition, Error> {
        let definition = definition.into_proto();
        let make = |attempt: Attempt| put(self.client(), definition.clone(), Some(attempt.id));
        let read = |response: v1::PutSagaDefinitionResponse| {
            let v1::PutSagaDefinitionResponse { position, version, unchanged } = response;
            Ok(Ok(StoredDefinition { version, unchanged, position: Position::from_wire(position) }))
        };
        self.client().changing().change(Duration::ZERO, make, saga_service::PUT_SAGA_DEFINITION, read).await
    }

    /// Deletes a definition with all its versions. Its finished sagas are gone too.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// client.admin().delete_saga_definition("refund").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::SagasUnfinished`](crate::Reason::SagasUnfinished) while one of its sagas is not finished; otherwise as for
    /// every change.
    pub async fn delete_saga_definition(&self, name: &str) -> Result<(), Error> {
        let make = |attempt: Attempt| v1::DeleteSagaDefinitionRequest {
            request_id: Some(attempt.id),
            namespace: self.client().namespace().to_owned(),
            name: name.to_owned(),
        };
        let read = |_: v1::DeleteSagaDefinitionResponse| Ok(Ok(()));
        self.client().changing().change(Duration::ZERO, make, saga_service::DELETE_SAGA_DEFINITION, read).await
    }

    /// Shows the newest version of a definition.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let order = client.admin().saga_definition("order").await?;
    /// println!("version {}, {} not finished, {} need a person", order.version, order.unfinished, order.stuck);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::SagaDefinitionNotFound`](crate::Reason::SagaDefinitionNotFound); otherwise as for every read.
    pub async fn saga_definition(&self, name: &str) -> Result<DefinitionInfo, Error> {
        self.saga_definition_version(name, 0).await
    }

    /// Shows a version of a definition; 0: the newest. An older version is kept while it has sagas.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let saga = client.saga("order").get("o-7001").await?;
    /// let steps = client.admin().saga_definition_version("order", saga.version).await?.definition;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::SagaDefinitionNotFound`](crate::Reason::SagaDefinitionNotFound); otherwise as for every read.
    pub async fn saga_definition_version(&self, name: &str, version: u32) -> Result<DefinitionInfo, Error> {
        let make = || v1::GetSagaDefinitionRequest {
            namespace: self.client().namespace().to_owned(),
            name: name.to_owned(),
            version,
        };
        match self.client().reading().read(make, saga_service::GET_SAGA_DEFINITION).await?.definition {
            Some(info) => Ok(DefinitionInfo::from_wire(info)),
            None => Err(Error::Protocol { expected: "a definition", found: "none".to_owned() }),
        }
    }

    /// Lists the definitions of the namespace, by name, each with its newest version. It reads page by page.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// for info in client.admin().saga_definitions().await? {
    ///     println!("{} version {}", info.definition.name(), info.version);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for every read.
    pub async fn saga_definitions(&self) -> Result<Vec<DefinitionInfo>, Error> {
        self.each_saga_definition(DefinitionInfo::from_wire).await
    }

    /// What `read` makes of each definition of the namespace.
    pub(super) async fn each_saga_definition<T>(&self, read: fn(v1::SagaDefinitionInfo) -> T) -> Result<Vec<T>, Error> {
        let mut definitions = Vec::new();
        let mut page_token = String::new();
        loop {
            let make = || v1::ListSagaDefinitionsRequest {
                namespace: self.client().namespace().to_owned(),
                page_size: 1_000,
                page_token: page_token.clone(),
            };
            let page = self.client().reading().read(make, saga_service::LIST_SAGA_DEFINITIONS).await?;
            definitions.extend(page.definitions.into_iter().map(read));
            if page.next_page_token.is_empty() {
                return Ok(definitions);
            }
            page_token = page.next_page_token;
        }
    }
}

impl Validate<'_> {
    /// Whether [`Admin::put_saga_definition`] would succeed.
    ///
    /// ```no_run
    /// # use ticketrail_client::saga::Definition;
    /// # async fn example(client: ticketrail_client::Client, order: Definition) -> Result<(), ticketrail_client::Error> {
    /// client.admin().validate().put_saga_definition(order).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As that call.
    pub async fn put_saga_definition(&self, definition: Definition) -> Result<(), Error> {
        let request =
            v1::PutSagaDefinitionRequest { validate_only: true, ..put(self.client(), definition.into_proto(), None) };
        self.client().reading().read(|| request.clone(), saga_service::PUT_SAGA_DEFINITION).await.map(drop)
    }
}

fn put(
    client: &Client,
    definition: v1::SagaDefinition,
    request_id: Option<v1::RequestId>,
) -> v1::PutSagaDefinitionRequest {
    let namespace = client.namespace().to_owned();
    v1::PutSagaDefinitionRequest { request_id, namespace, definition: Some(definition), validate_only: false }
}
