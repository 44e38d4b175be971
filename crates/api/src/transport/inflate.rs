//! Decompresses requests before the service sees them, so that the limits for messages also hold for compressed ones.

use std::future::poll_fn;
use std::io::Read as _;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use flate2::read::GzDecoder;
use futures::future::BoxFuture;
use http_body::{Body as HttpBody, Frame};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tonic::Status;

use super::decoded_size::DecodedSize;
use super::incoming::{HEAD, WholeMessages};
use super::memory::{RequestSize, WorkPermit};
use super::{Pressure, Share};
use crate::MESSAGE_BYTES;
use crate::status::Refusal;

/// A message that is at most this large, before and after, is decompressed at once. More would keep other calls waiting.
const QUICK_BYTES: usize = 64 << 10;
/// The compressed bytes of all messages that may wait for their turn.
const WAITING_BYTES: usize = 64 << 20;

/// Decompresses large messages one at a time, on a thread that serves no calls. A server has one.
#[derive(Debug)]
pub(super) struct Inflater {
    waiting: Semaphore,
    turn: Arc<Semaphore>,
}

impl Default for Inflater {
    fn default() -> Self {
        Self { waiting: Semaphore::new(WAITING_BYTES), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Inflater {
    /// The message with its header.
    async fn inflate(self: Arc<Self>, packed: Bytes, share: Share) -> Result<Bytes, Refusal> {
        if packed.len() <= QUICK_BYTES
            && let Some(whole) = unpack(&packed, QUICK_BYTES)?
        {
            return Ok(whole);
        }
        // In a task, because a stream that is not polled would keep its turn. The task ends if the call is dropped.
        let mut task = JoinSet::from_iter([self.inflate_in_turn(packed, share)]);
        task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(Refusal::too_many_compressed()))
    }

    async fn inflate_in_turn(self: Arc<Self>, packed: Bytes, share: Share) -> Result<Bytes, Refusal> {
        let bytes = u32::try_from(packed.len()).unwrap_or(u32::MAX);
        let _waiting = self.waiting.try_acquire_many(bytes).map_err(|_| Refusal::too_many_compressed())?;
        let _of_address = share.turn_to_inflate().await;
        let turn = self.turn.clone().acquire_owned().await;
        let unpacked = spawn_blocking(move || {
            // The thread keeps the turn, also if the client hangs up.
            (unpack(&packed, MESSAGE_BYTES), turn)
        });
        // The thread fails only while the server stops.
        let (whole, _turn) = unpacked.await.map_err(|_| Refusal::too_many_compressed())?;
        let whole = whole?.ok_or_else(Refusal::inflates_too_much)?;
        // Reading less from the sockets hardly slows down requests that compress well.
        let bytes_per_ms = match share.pressure() {
            Pressure::Low => return Ok(whole),
            Pressure::High => 100_000,
            Pressure::Critical => 10_000,
        };
        tokio::time::sleep(Duration::from_millis(whole.len() as u64 / bytes_per_ms)).await;
        Ok(whole)
    }
}

/// The message with its header. `None`: it has more than `most` bytes.
fn unpack(packed: &[u8], most: usize) -> Result<Option<Bytes>, Refusal> {
    let mut whole = vec![0; HEAD];
    let read = GzDecoder::new(packed).take(most as u64 + 1).read_to_end(&mut whole);
    let read = read.map_err(|error| Refusal::not_compressed(&error))?;
    Ok(u32::try_from(read).ok().filter(|_| read <= most).map(|length| {
        whole[1..HEAD].copy_from_slice(&length.to_be_bytes());
        whole.into()
    }))
}

/// The messages of a request, none compressed.
pub(super) struct Inflated {
    inner: WholeMessages,
    size: Option<DecodedSize>,
    inflater: Arc<Inflater>,
    share: Share,
    /// The message that is being decompressed.
    inflating: Option<BoxFuture<'static, Result<(Bytes, RequestSize), Refusal>>>,
    /// The size of the last one.
    inflated: Option<RequestSize>,
    /// The first message as it was sent, while `begun` needs it.
    sent: Option<Bytes>,
    /// A frame that was read ahead.
    read: Option<Result<Frame<Bytes>, Status>>,
    /// Messages that have not been passed on. The last one may be incomplete.
    held: BytesMut,
}

impl Inflated {
    pub(super) fn new(inner: WholeMessages, size: Option<DecodedSize>, inflater: Arc<Inflater>, share: Share) -> Self {
        Self {
            inner,
            size,
            inflater,
            share,
            inflating: None,
            inflated: None,
            sent: None,
            read: None,
            held: BytesMut::new(),
        }
    }

    /// Decompresses the first message, and exchanges its `permit` for one of its real size.
    pub(super) async fn begun(&mut self, permit: Option<WorkPermit>) -> Option<WorkPermit> {
        self.sent = Some(Bytes::new());
        self.read = poll_fn(|context| Pin::new(&mut *self).poll_frame(context)).await;
        let Some((sent, size)) = self.sent.take().zip(self.inflated) else { return permit };
        // Calls that kept it could wait for each other.
        drop(permit);
        let mut permit = pin!(self.share.permit_to_work(size));
        let permit = if let Poll::Ready(permit) = futures::poll!(&mut permit) {
            permit
        } else {
            // It waits compressed, and is decompressed again.
            (self.read, self.held) = (None, Bytes::from([&sent[..], &self.held].concat()).into());
            drop(sent);
            permit.await
        };
        permit.map_err(|refusal| self.read = Some(Err(refusal.into()))).ok()
    }

    /// The next message, if it has arrived completely.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Refusal>> {
        let inflating = match &mut self.inflating {
            Some(inflating) => inflating,
            none @ None => {
                let complete = head(&self.held).filter(|(_, length)| self.held.len() >= HEAD + length);
                let Some((compressed, length)) = complete else { return Poll::Ready(Ok(None)) };
                let whole = self.held.split_to(HEAD + length).freeze();
                if compressed == 0 {
                    return Poll::Ready(Ok(Some(whole)));
                }
                let (inflater, share, size) = (self.inflater.clone(), self.share.clone(), self.size.clone());
                self.sent.iter_mut().for_each(|sent| sent.clone_from(&whole));
                none.insert(Box::pin(async move {
                    let sent = whole.len();
                    let whole = inflater.inflate(whole.slice(HEAD..), share.clone()).await?;
                    let mut request = RequestSize { sent, decompressed: whole.len(), ..RequestSize::default() };
                    if let Some(mut size) = size {
                        request.fields = size.add(&whole[HEAD..])?;
                        request.class = size.class();
                        if let Some(length) = size.turn() {
                            let _waiting = share.wait_with(whole.len(), request.class)?;
                            share.turn_to_decode(length).await;
                        }
                    }
                    Ok((whole, request))
                }))
            }
        };
        let whole = ready!(inflating.as_mut().poll(context));
        self.inflating = None;
        let (whole, size) = whole?;
        self.inflated = Some(size);
        self.share.add_decompressed(whole.len());
        Poll::Ready(Ok(Some(whole)))
    }
}

/// Whether the first message is compressed, and its length. `None`: its header is incomplete.
fn head(held: &[u8]) -> Option<(u8, usize)> {
    let (compressed, rest) = held.split_first()?;
    let length = u32::from_be_bytes(*rest.first_chunk()?);
    Some((*compressed, usize::try_from(length).unwrap_or(usize::MAX)))
}

impl HttpBody for Inflated {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if let Some(frame) = this.read.take() {
            return Poll::Ready(Some(frame));
        }
        loop {
            match ready!(this.poll_next(context)) {
                Ok(Some(message)) => return Poll::Ready(Some(Ok(Frame::data(message)))),
                Ok(None) => {}
                Err(refusal) => return Poll::Ready(Some(Err(refusal.into()))),
            }
            match ready!(Pin::new(&mut this.inner).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(bytes) => this.held.extend_from_slice(&bytes),
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                // The reader notices that a message is incomplete.
                None if !this.held.is_empty() => return Poll::Ready(Some(Ok(Frame::data(this.held.split().freeze())))),
                ended => return Poll::Ready(ended),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use futures::{FutureExt as _, StreamExt as _, stream};
    use tonic::Code;
    use tonic::body::Body;

    use super::super::Memory;
    use super::super::incoming::tests::{Pieces, size_of_enqueue};
    use super::*;

    fn framed(compressed: u8, body: &[u8]) -> Vec<u8> {
        [&[compressed], &u32::try_from(body.len()).expect("short").to_be_bytes()[..], body].concat()
    }

    fn gzip(body: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(body).expect("in memory");
        encoder.finish().expect("in memory")
    }

    async fn read(sent: Vec<u8>) -> Result<Vec<u8>, Status> {
        let body = Body::new(Pieces([Bytes::from(sent)].into(), true));
        let mut body = Inflated::new(
            WholeMessages::new(body, Memory::default().share(None), None),
            Some(size_of_enqueue()),
            Arc::default(),
            Share::default(),
        );
        let mut frames = stream::poll_fn(move |context| Pin::new(&mut body).poll_frame(context));
        let mut read = Vec::new();
        while let Some(frame) = frames.next().await {
            read.extend_from_slice(&frame?.into_data().expect("data"));
        }
        Ok(read)
    }

    #[tokio::test]
    async fn compressed_messages_come_out_plain() {
        let sent = [framed(1, &gzip(b"first")), framed(0, b"second"), framed(1, &gzip(b""))].concat();
        let wanted = [framed(0, b"first"), framed(0, b"second"), framed(0, b"")].concat();
        assert_eq!(read(sent).await.expect("plain"), wanted);
    }

    #[tokio::test]
    async fn a_request_needs_a_permit_for_its_real_size_and_waits_compressed() {
        let (memory, plain) = (Memory::default(), vec![0; QUICK_BYTES]);
        let (share, sent) = (memory.share(None), Bytes::from(framed(1, &gzip(&plain))));
        let earlier = share.permit_to_work(RequestSize { decompressed: MESSAGE_BYTES, ..RequestSize::default() }).await;
        let messages = WholeMessages::new(Body::new(Pieces([sent.clone()].into(), true)), share.clone(), None);
        let mut body = Inflated::new(messages, Some(size_of_enqueue()), Arc::default(), share);
        let mut begun = Box::pin(body.begun(None));
        assert!(futures::poll!(&mut begun).is_pending());
        assert_eq!(memory.partial_bytes(), sent.len());
        drop(earlier);
        assert!(begun.await.is_some_and(|permit| permit.is_large()));
        assert_eq!((body.read.is_none(), &body.held[..]), (true, &sent[..]));
        let frame = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
        assert_eq!(frame.expect("a frame").expect("no error").into_data().expect("data"), framed(0, &plain));
    }

    #[tokio::test(start_paused = true)]
    async fn a_compressed_message_with_many_fields_takes_a_turn_too() {
        let (started, fields) =
            (ticketrail_node::Clock::system().now(), ticketrail_core::limits::FREE_FIELDS + 100_000);
        read(framed(1, &gzip(&[0x78, 0].repeat(fields)))).await.expect("plain");
        assert_eq!(started.elapsed().as_millis(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn decompressed_bytes_count_and_come_slowly_while_memory_is_short() {
        for (used, ms) in [(0, 0), (600, 10), (700, 100)] {
            let memory = Memory::default();
            memory.observe(800 << 20, used << 20);
            let (share, sent) = (memory.share(None), Bytes::from(framed(1, &gzip(&vec![0; 1_000_000]))));
            let messages = WholeMessages::new(Body::new(Pieces([sent].into(), true)), share.clone(), None);
            let started = ticketrail_node::Clock::system().now();
            Inflated::new(messages, None, Arc::default(), share.clone()).begun(None).await;
            assert_eq!((started.elapsed().as_millis(), share.decompressed_bytes()), (ms, HEAD + 1_000_000));
        }
    }

    #[tokio::test]
    async fn a_large_message_waits_for_its_turn_and_a_small_one_does_not() {
        let (inflater, body) = (Arc::<Inflater>::default(), vec![7; QUICK_BYTES + 1]);
        let turn = inflater.turn.acquire().await;
        let mut large = Box::pin(inflater.clone().inflate(gzip(&body).into(), Share::default()));
        assert!(futures::poll!(&mut large).is_pending());
        assert_eq!(
            inflater.clone().inflate(gzip(b"small").into(), Share::default()).await.expect("plain"),
            framed(0, b"small")
        );
        let no_room = inflater.clone().inflate(vec![0; WAITING_BYTES].into(), Share::default()).await;
        assert_eq!(no_room.expect_err("too much waits").code, Code::ResourceExhausted);
        drop(turn);
        assert_eq!(large.await.expect("plain"), framed(0, &body));
    }

    #[tokio::test]
    async fn a_stream_that_is_not_polled_keeps_no_other_waiting() {
        let (inflater, packed) = (Arc::<Inflater>::default(), Bytes::from(gzip(&vec![7; QUICK_BYTES + 1])));
        let turn = inflater.turn.acquire().await;
        let mut stalled = Box::pin(inflater.clone().inflate(packed.clone(), Share::default()));
        assert!(futures::poll!(&mut stalled).is_pending());
        drop(turn);
        let other = inflater.clone().inflate(packed, Share::default());
        assert!(matches!(tokio::time::timeout(std::time::Duration::from_secs(30), other).await, Ok(Ok(_))));
    }

    #[tokio::test]
    async fn addresses_take_turns() {
        let (inflater, memory) = (Arc::<Inflater>::default(), Memory::default());
        let packed = Bytes::from(gzip(&vec![7; QUICK_BYTES + 1]));
        let inflate = |host: u8| {
            let share = memory.share(Some([10, 0, 0, host].into()));
            inflater.clone().inflate(packed.clone(), share).map(move |_| host)
        };
        let turn = inflater.turn.acquire().await;
        let mut all: stream::FuturesUnordered<_> = [1, 1, 1, 1, 1, 2].into_iter().map(inflate).collect();
        assert!(futures::poll!(all.next()).is_pending());
        let queued = async {
            while inflater.waiting.available_permits() > WAITING_BYTES - 6 * packed.len() {
                assert!(futures::poll!(all.next()).is_pending());
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), queued).await.expect("six that wait");
        // A thread may report its message long after its turn. So the test takes a turn too, behind those that wait for one now.
        let mut next = Box::pin(inflater.turn.acquire());
        assert!(futures::poll!(&mut next).is_pending());
        drop(turn);
        let turn = next.await;
        let first_round = tokio::time::timeout(std::time::Duration::from_secs(60), all.by_ref().take(2).collect());
        let mut first_round: Vec<u8> = first_round.await.expect("one message of each address");
        first_round.sort_unstable();
        assert_eq!(first_round, [1, 2]);
        drop(turn);
        assert_eq!(all.collect::<Vec<u8>>().await, [1; 4]);
    }

    #[tokio::test]
    async fn a_message_that_grows_too_large_is_refused() {
        let bomb = framed(1, &gzip(&vec![0; MESSAGE_BYTES * 4]));
        assert!(bomb.len() < 1 << 20);
        assert_eq!(read(bomb).await.expect_err("too large").code(), Code::InvalidArgument);
        assert_eq!(read(framed(1, b"plain")).await.expect_err("not gzip").code(), Code::InvalidArgument);
    }
}
