//! Connections within this process, for the console: they need no address and no certificate.

use std::future::pending;
use std::io::{self, ErrorKind};

use hyper_util::rt::TokioIo;
use tokio::io::duplex;
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use crate::grpc::Services;

/// How many bytes may be on their way in each direction.
const BUFFER: usize = 256 << 10;

/// Connects clients in this process with the services, while there are any.
#[derive(Clone)]
pub(crate) struct Local(watch::Sender<Option<Services>>);

impl Default for Local {
    fn default() -> Self {
        Self(watch::Sender::new(None))
    }
}

impl Local {
    /// From now on, connections go to these services. `None`: they have stopped, and their connections end.
    pub(crate) fn serve(&self, services: Option<Services>) {
        self.0.send_replace(services);
    }

    /// A channel that connects when it is used, and again after each end.
    pub(crate) fn channel(&self) -> Channel {
        let services = self.0.clone();
        Endpoint::from_static("http://this-process").connect_with_connector_lazy(service_fn(move |_: Uri| {
            let services = services.clone();
            async move {
                let Some(serving) = services.borrow().clone() else {
                    return Err(io::Error::new(ErrorKind::NotConnected, "this node does not serve clients now"));
                };
                let (near, far) = duplex(BUFFER);
                let mut told = services.subscribe();
                let over = async move {
                    if told.wait_for(Option::is_none).await.is_err() {
                        pending::<()>().await;
                    }
                };
                tokio::spawn(serving.serve(None, far, Box::pin(over)));
                Ok(TokioIo::new(near))
            }
        }))
    }
}
