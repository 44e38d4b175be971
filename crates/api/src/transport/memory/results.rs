//! The results of large changes that a client has not read. A result cannot be refused, so the client's next large request is.
//!
//! They count apart from other answers: a worker whose deliveries are still on their way must be able to settle.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use ticketrail_core::limits;

use super::Share;
use crate::status::Refusal;

impl Share {
    /// Counts results until the last clone of the returned bytes is dropped.
    pub(in crate::transport) fn unsent_results(&self, bytes: Bytes) -> Bytes {
        for count in self.results() {
            count.fetch_add(bytes.len(), Ordering::Relaxed);
        }
        Bytes::from_owner(Results { share: self.clone(), bytes })
    }

    /// Fails if the client has too many unread results, unless few of them are on this connection.
    pub(in crate::transport) fn check_results(&self) -> Result<(), Refusal> {
        let [own, requester, _] = self.results().map(|count| count.load(Ordering::Relaxed));
        let has_room = own <= limits::CONNECTION_LARGE_BYTES || requester < self.0.all.buffers().partial().of_requester;
        if has_room { Ok(()) } else { Err(Refusal::unread_answers()) }
    }

    fn results(&self) -> [&AtomicUsize; 3] {
        [&self.0.own.results, &self.1.results, &self.0.all.0.unsent_apart]
    }
}

struct Results {
    share: Share,
    bytes: Bytes,
}

impl AsRef<[u8]> for Results {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        for count in self.share.results() {
            count.fetch_sub(self.bytes.len(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use tonic::Status;
    use tonic::body::Body;
    use tonic::codegen::{Service as _, http};
    use tower::{Layer as _, service_fn};

    use super::*;
    use crate::transport::incoming::tests::Pieces;
    use crate::transport::{Memory, TransportLayer};

    #[tokio::test]
    async fn unread_results_stop_only_the_large_requests_of_their_connection() {
        let memory = Memory::default();
        memory.observe(512 << 20, 0);
        let layer = TransportLayer::new(memory.clone(), &[ticketrail_proto::FILE_DESCRIPTOR_SET]).expect("services");
        let [greedy, neighbour] = [(); 2].map(|()| memory.share(Some([10, 0, 0, 1].into())));
        let call = async |share: &Share, bytes: usize, coding: &str| {
            let service =
                service_fn(|_| async { Ok::<_, Infallible>(http::Response::new(Body::new("x".repeat(1 << 20)))) });
            let message = ticketrail_proto::v1::EnqueueRequest { queue: "x".repeat(bytes), ..Default::default() };
            let message = prost::Message::encode_to_vec(&message);
            let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
            let request = http::Request::post("/ticketrail.v1.QueueService/Enqueue").header("grpc-encoding", coding);
            let request = request.extension(share.clone()).body(Body::new(Pieces([frame.into()].into(), true)));
            let Ok(answer) = layer.layer(service).call(request.expect("a request")).await;
            Status::from_header_map(answer.headers()).is_none().then_some(answer)
        };
        for (bytes, coding) in [(limits::LARGE_REQUEST_BYTES, "identity"), (1, "gzip")] {
            let mut unread = Vec::new();
            for _ in 0..40 {
                unread.extend(call(&greedy, bytes, coding).await);
            }
            assert_eq!((unread.len(), greedy.bytes(), memory.unsent_bytes()), (32, 32 << 20, 32 << 20));
            assert!(call(&greedy, 1, "identity").await.is_some());
            assert!(call(&neighbour, bytes, coding).await.is_some() && neighbour.fits(usize::MAX));
        }
    }
}
