//! The first bytes of each connection between peers. Before anything else is read, both ends prove that they belong to the
//! cluster: they know its secret, or have a certificate (`certificate`). They also agree on keys that no third party has, and
//! everything that follows is encrypted with them.
//!
//! With the secret, it is the Noise protocol with the pattern `NNpsk0`. The secret is the pre-shared key, and each end draws a
//! new key pair for each connection. So a third party that relays the bytes between two nodes can neither read nor add anything.
//!
//! ```text
//! dialer    tag, version, first message ─────►
//!           ◄───── tag, version, verdict, second message    listener
//!           an empty record ─────►
//! ```
//!
//! If the dialer does not know the secret, the listener sends it only the version and a refusal. The empty record proves
//! that the first message was new, and not recorded from an earlier connection.
//!
//! See the [Noise protocol framework](https://noiseprotocol.org/noise.html), revision 34, sections 7.4 and 9.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _, stream};
use parking_lot::Mutex;
use snow::{Builder, HandshakeState};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_rustls::rustls::AlertDescription;

use crate::peer::certificate::{Certificate, CertificateFlaw, is_tls};
use crate::peer::credentials::Credentials;
use crate::peer::encrypted::Encrypted;
use crate::peer::noise::NoiseStream;
use crate::peer::secret::Secret;
use crate::system::clock::{Instant, monotonic};

/// How long the handshake may take: four short packets, perhaps on a slow link.
pub(crate) const LONGEST: Duration = Duration::from_secs(3);
/// Handshakes in progress at one time. One more replaces the oldest, so that silent connections cannot keep peers out: a
/// peer needs only milliseconds.
const AT_ONCE: usize = 64;
/// The first bytes of each connection: the protocol, and its version in the last byte.
const HELLO: [u8; 16] = *b"ticketrail-peer\x02";
const VERSION: u8 = HELLO[HELLO.len() - 1];
/// The name of this handshake in the Noise protocol.
const PATTERN: &str = "Noise_NNpsk0_25519_AESGCM_SHA256";
/// The length of each Noise message: a public key, and the tag of an empty payload.
const MESSAGE: usize = 32 + 16;
/// The listener's verdict that the dialer knows the secret. Its own message follows. Any other value is a refusal.
const PROVEN: u8 = 1;
const REFUSED: u8 = 0;
/// The listener has no secret: it wants a certificate.
const NO_SECRET: u8 = 2;
/// How often a warning about the same address is repeated. A wrong connection is tried again and again.
const TELL_AGAIN: Duration = Duration::from_secs(60);
/// How many addresses get a warning in that time. Strangers may have many addresses.
const WARNED_ENDS: usize = 100;

type Message = [u8; MESSAGE];

/// Why a connection between peers was refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    /// The other end is not a Ticketrail node.
    #[error(
        "expected a Ticketrail node at the other end, but something else answers there: check the addresses of the peers"
    )]
    Stranger,
    /// The other end has another version of the handshake.
    #[error(
        "expected version {VERSION} of the handshake between peers, but the other end has version {0}: run one version of \
         Ticketrail on all nodes"
    )]
    Version(u8),
    /// The other end has another secret, or none.
    #[error(
        "expected the other end to know the secret that this node has, but it has another one or none: give all nodes the \
         same file with --peer-secret-file"
    )]
    Secret,
    /// The other end has a secret, and this node has none.
    #[error(
        "expected a peer without a secret, as this node has none, but the other end has one: give this node the file that \
         the others have with --peer-secret-file"
    )]
    NoSecret,
    /// The other end has a certificate, and this node has none.
    #[error(
        "expected the other end to prove the secret, but it speaks TLS: if it is a node with a certificate, give this node one, \
         too, with --peer-tls-cert-file, --peer-tls-key-file and --peer-tls-ca-file"
    )]
    NotCertifiedHere,
    /// This node has a certificate, and the other end has none.
    #[error(
        "expected the other end to show a certificate, as this node does, but it shows none: give it one with \
         --peer-tls-cert-file, --peer-tls-key-file and --peer-tls-ca-file"
    )]
    NotCertifiedThere,
    /// The other end has no valid certificate of a node.
    #[error("expected the certificate of a node from the other end, but {0}")]
    Certificate(CertificateFlaw),
    /// The other end does not accept this node's certificate.
    #[error("expected the other end to accept the certificate of this node, but {}", why(*.0))]
    CertificateRefused(AlertDescription),
    /// The handshake took too long.
    #[error("expected a proof within {LONGEST:?}, but there is none")]
    Late,
    /// The connection was lost.
    #[error("expected a proof, but {0}")]
    Lost(#[from] io::Error),
    /// The keys could not be made, for example for lack of random bytes.
    #[error("expected to make keys for a connection, but {0}")]
    Keys(#[from] snow::Error),
}

impl Refusal {
    fn of(secret: &Secret) -> Self {
        if secret.is_none() { Self::NoSecret } else { Self::Secret }
    }

    /// Whether an operator must mend it. Lost connections are normal.
    fn is_lasting(&self) -> bool {
        match self {
            Self::Stranger
            | Self::Version(_)
            | Self::Secret
            | Self::NoSecret
            | Self::NotCertifiedHere
            | Self::NotCertifiedThere
            | Self::Certificate(_)
            | Self::CertificateRefused(_)
            | Self::Keys(_) => true,
            Self::Late | Self::Lost(_) => false,
        }
    }
}

/// What the other end means when it refuses a certificate.
fn why(alert: AlertDescription) -> String {
    if alert == AlertDescription::CertificateExpired {
        "it has expired there, or is not valid yet: renew it, or compare the clocks of both machines".to_owned()
    } else if [AlertDescription::UnknownCA, AlertDescription::DecryptError].contains(&alert) {
        "no authority that is known there has signed it: give all nodes the same file with --peer-tls-ca-file"
            .to_owned()
    } else {
        format!("it answers {alert:?}: its log says why")
    }
}

/// Proves on a new connection that this end knows `secret`, and makes the other end prove it too. Use it in a
/// [`crate::Connector`] of your own. Everything after that is encrypted. The error says what is wrong and how to mend it.
pub async fn prove<Io>(io: Io, secret: &Secret) -> io::Result<Encrypted<Io>>
where
    Io: AsyncRead + AsyncWrite + Unpin,
{
    dial_with_secret(io, secret).await.map_err(io::Error::other)
}

/// The dialer's part with a certificate.
pub(crate) async fn dial_with_certificate<Io>(io: Io, certificate: &Certificate) -> Result<Encrypted<Io>, Refusal>
where
    Io: AsyncRead + AsyncWrite + Unpin,
{
    timeout(LONGEST, certificate.dial(io)).await.unwrap_or(Err(Refusal::Late)).map(Encrypted::from)
}

/// The dialer's part with the secret: proves to the listener that this node knows it, and checks the listener's proof.
pub(crate) async fn dial_with_secret<Io>(mut io: Io, secret: &Secret) -> Result<Encrypted<Io>, Refusal>
where
    Io: AsyncRead + AsyncWrite + Unpin,
{
    let dialed = async {
        let mut noise = noise(&secret.key(), true)?;
        let first = message(&mut noise)?;
        send(&mut io, &[&HELLO, &first]).await?;
        check_hello(read(&mut io).await?)?;
        let [verdict] = read(&mut io).await?;
        let second: Message = read(&mut io).await?;
        if verdict == NO_SECRET {
            return Err(Refusal::NotCertifiedHere);
        }
        if verdict != PROVEN || noise.read_message(&second, &mut []).is_err() {
            return Err(Refusal::of(secret));
        }
        let mut io = NoiseStream::new(io, noise.into_transport_mode()?);
        io.write_empty().await?;
        Ok(io.into())
    };
    timeout(LONGEST, dialed).await.unwrap_or(Err(Refusal::Late))
}

/// The listener's part: checks the dialer's proof, and gives it the same one. The dialer chooses among the `credentials`.
pub(crate) async fn answer<Io>(mut io: Io, credentials: &Credentials) -> Result<Encrypted<Io>, Refusal>
where
    Io: AsyncRead + AsyncWrite + Unpin,
{
    let answered = async {
        let opening = read(&mut io).await?;
        if is_tls(&opening) {
            let certificate = credentials.certificate().ok_or(Refusal::NotCertifiedHere)?;
            return certificate.answer(&opening, io).await.map(Encrypted::from);
        }
        let refused = [&HELLO[..], &[REFUSED], &[0; MESSAGE]];
        match check_hello(opening) {
            Ok(()) => {}
            Err(Refusal::Version(version)) => {
                // The version is included, so that the other end can say which one it should have.
                send(&mut io, &refused).await?;
                return Err(Refusal::Version(version));
            }
            Err(refusal) => return Err(refusal),
        }
        let first: Message = read(&mut io).await?;
        let Some(secret) = credentials.secret() else {
            send(&mut io, &[&HELLO, &[NO_SECRET], &[0; MESSAGE]]).await?;
            return Err(Refusal::NotCertifiedThere);
        };
        let [saved, otherwise] = secret.accepted_keys().map(|key| noise(&key, false));
        let fitting = [saved?, otherwise?]
            .into_iter()
            .find_map(|mut noise| noise.read_message(&first, &mut []).ok().map(|_| noise));
        let Some(mut noise) = fitting else {
            send(&mut io, &refused).await?;
            return Err(Refusal::of(secret));
        };
        let second = message(&mut noise)?;
        send(&mut io, &[&HELLO, &[PROVEN], &second]).await?;
        let mut io = NoiseStream::new(io, noise.into_transport_mode()?);
        io.read_empty().await?;
        Ok(io.into())
    };
    timeout(LONGEST, answered).await.unwrap_or(Err(Refusal::Late))
}

/// Starts the Noise protocol for one end.
fn noise(key: &[u8; 32], dials: bool) -> Result<HandshakeState, Refusal> {
    let builder = Builder::new(PATTERN.parse()?).prologue(&HELLO)?.psk(0, key)?;
    Ok(if dials { builder.build_initiator()? } else { builder.build_responder()? })
}

/// Writes the next handshake message.
fn message(noise: &mut HandshakeState) -> Result<Message, Refusal> {
    let mut message = [0; MESSAGE];
    noise.write_message(&[], &mut message)?;
    Ok(message)
}

async fn send(io: &mut (impl AsyncWrite + Unpin), parts: &[&[u8]]) -> Result<(), Refusal> {
    io.write_all(&parts.concat()).await?;
    Ok(io.flush().await?)
}

async fn read<const N: usize>(io: &mut (impl AsyncRead + Unpin)) -> Result<[u8; N], Refusal> {
    let mut bytes = [0; N];
    io.read_exact(&mut bytes).await?;
    Ok(bytes)
}

fn check_hello(hello: [u8; HELLO.len()]) -> Result<(), Refusal> {
    match hello.split_last() {
        _ if hello == HELLO => Ok(()),
        Some((version, tag)) if HELLO.starts_with(tag) => Err(Refusal::Version(*version)),
        Some(_) | None => Err(Refusal::Stranger),
    }
}

/// A handshake in progress. If it is refused, the result also says where the connection came from.
type Proving<Io> = BoxFuture<'static, Result<Encrypted<Io>, (String, Refusal)>>;

/// Lets those connections of `incoming` through whose other end has proved with one of the `credentials` that it belongs to
/// the cluster, and closes the rest. For the log, `whence` says where a connection comes from.
pub fn proven<Io>(
    incoming: impl Stream<Item = io::Result<Io>> + Send,
    credentials: impl Into<Credentials>,
    whence: impl Fn(&Io) -> String + Send,
) -> impl Stream<Item = io::Result<Encrypted<Io>>> + Send
where
    Io: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut incoming, credentials) = (Box::pin(incoming), credentials.into());
    let mut under_way: VecDeque<Proving<Io>> = VecDeque::new();
    let warnings = WarningLimiter::default();
    stream::poll_fn(move |context| {
        loop {
            let mut at = 0;
            while let Some(proving) = under_way.get_mut(at) {
                let Poll::Ready(proved) = proving.as_mut().poll(context) else {
                    at += 1;
                    continue;
                };
                drop(under_way.remove(at));
                match proved {
                    Ok(io) => return Poll::Ready(Some(Ok(io))),
                    Err((whence, refusal)) => {
                        warnings.refused(&whence, &refusal, "refused a connection to the peer port")
                    }
                }
            }
            match incoming.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(io))) => {
                    if under_way.len() >= AT_ONCE {
                        under_way.pop_front();
                    }
                    let (credentials, whence) = (credentials.clone(), whence(&io));
                    under_way.push_back(Box::pin(async move {
                        answer(io, &credentials).await.map_err(|refusal| (whence, refusal))
                    }));
                }
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                // The port is closed, so handshakes in progress are dropped.
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
    })
}

/// Limits warnings about an address that tries again and again to one a minute.
#[derive(Debug, Default)]
pub(crate) struct WarningLimiter(Mutex<BTreeMap<String, Instant>>);

impl WarningLimiter {
    pub(crate) fn refused(&self, other_end: &str, refusal: &Refusal, what: &'static str) {
        if refusal.is_lasting() && self.is_new(other_end, monotonic()) {
            tracing::warn!(other_end, %refusal, "{what}");
        } else {
            tracing::debug!(other_end, %refusal, "{what}");
        }
    }

    pub(crate) fn is_new(&self, other_end: &str, now: Instant) -> bool {
        let mut warnings = self.0.lock();
        warnings.retain(|_, at| now.saturating_duration_since(*at) < TELL_AGAIN);
        let is_new = warnings.len() < WARNED_ENDS && !warnings.contains_key(other_end);
        if is_new {
            warnings.insert(other_end.to_owned(), now);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;

    fn secret(text: &str) -> Secret {
        Secret::new(text.repeat(32).as_bytes()).expect("a secret")
    }

    /// Runs a handshake between two ends with these secrets. Returns both results.
    async fn meet(dialer: &Secret, listener: &Secret) -> (Result<(), Refusal>, Result<(), Refusal>) {
        let ((near, far), listener) = (duplex(1 << 10), listener.clone().into());
        let (dialed, answered) = tokio::join!(dial_with_secret(near, dialer), answer(far, &listener));
        (dialed.map(drop), answered.map(drop))
    }

    #[tokio::test(start_paused = true)]
    async fn both_ends_must_know_one_secret() {
        let (a, b, none) = (secret("a"), secret("b"), Secret::default());
        for same in [&a, &none] {
            assert!(matches!(meet(same, same).await, (Ok(()), Ok(()))));
        }
        assert!(matches!(meet(&a, &b).await, (Err(Refusal::Secret), Err(Refusal::Secret))));
        assert!(matches!(meet(&none, &b).await, (Err(Refusal::NoSecret), Err(Refusal::Secret))));
        assert!(matches!(meet(&a, &none).await, (Err(Refusal::Secret), Err(Refusal::NoSecret))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_byte_order_mark_does_not_make_another_secret() {
        let marked = Secret::new(format!("\u{feff}{}\r\n", "a".repeat(32)).as_bytes()).expect("a secret");
        assert!(matches!(meet(&marked, &secret("a")).await, (Ok(()), Ok(()))));
        assert!(matches!(meet(&secret("a"), &marked).await, (Ok(()), Ok(()))));
        assert!(matches!(meet(&secret("b"), &marked).await, (Err(Refusal::Secret), Err(Refusal::Secret))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stranger_is_told_nothing() {
        for said in [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], b"GET / HTTP/1.1\r\n\r\n", &[0; 99]] {
            let (mut near, far) = duplex(1 << 10);
            near.write_all(said).await.expect("sent");
            let refusal = answer(far, &secret("a").into()).await.map(drop);
            assert!(matches!(refusal, Err(Refusal::Stranger)), "{refusal:?}");
            let mut warnings = Vec::new();
            near.read_to_end(&mut warnings).await.expect("read");
            assert_eq!(warnings, b"");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn another_version_is_named_at_both_ends() {
        let (mut near, far) = duplex(1 << 10);
        near.write_all(b"ticketrail-peer\x01").await.expect("sent");
        let refusal = answer(far, &secret("a").into()).await.map(drop);
        assert!(matches!(refusal, Err(Refusal::Version(1))), "{refusal:?}");
        assert!(matches!(read(&mut near).await.and_then(check_hello), Ok(())), "it says which one it has");

        let (near, mut far) = duplex(1 << 10);
        far.write_all(b"ticketrail-peer\x01").await.expect("sent");
        let refusal = dial_with_secret(near, &secret("a")).await.map(drop);
        assert!(matches!(refusal, Err(Refusal::Version(1))), "{refusal:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_third_party_that_passes_bytes_on_can_add_nothing() {
        let ((near, mut to_dialer), (mut to_listener, far)) = (duplex(1 << 10), duplex(1 << 10));
        let (secret, hello) = (secret("a"), HELLO.len());
        let credentials = secret.clone().into();
        let relay = async {
            let mut first = vec![0; hello + MESSAGE];
            to_dialer.read_exact(&mut first).await?;
            to_listener.write_all(&first).await?;
            let mut second = vec![0; hello + 1 + MESSAGE];
            to_listener.read_exact(&mut second).await?;
            to_dialer.write_all(&second).await?;
            let mut empty = vec![0; 2 + 16];
            to_dialer.read_exact(&mut empty).await?;
            to_listener.write_all(&empty).await?;
            // From here on, the dialer sends records of its own.
            to_listener.write_all(&[&[0, 30][..], &[7; 30]].concat()).await
        };
        let (dialed, answered, relayed) =
            tokio::join!(dial_with_secret(near, &secret), answer(far, &credentials), relay);
        relayed.expect("all passed on");
        assert!(dialed.is_ok());
        let error =
            answered.expect("a peer, as far as it goes").read(&mut [0; 9]).await.expect_err("not the peer's words");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_first_message_is_worth_nothing() {
        let (near, mut far) = duplex(1 << 10);
        let (secret, mut first) = (secret("a"), vec![0; HELLO.len() + MESSAGE]);
        let (_, heard) = tokio::join!(dial_with_secret(near, &secret), async {
            let heard = far.read_exact(&mut first).await;
            drop(far);
            heard
        });
        heard.expect("a first message");
        let (mut near, far) = duplex(1 << 10);
        near.write_all(&first).await.expect("sent");
        near.write_all(&[&[0, 16][..], &[0; 16]].concat()).await.expect("sent");
        let refusal = answer(far, &secret.clone().into()).await.map(drop);
        assert!(matches!(refusal, Err(Refusal::Lost(_))), "{refusal:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn those_who_say_nothing_keep_out_nobody() {
        let (knock, knocked) = mpsc::channel::<io::Result<DuplexStream>>(1);
        let mut let_in = Box::pin(proven(ReceiverStream::new(knocked), secret("a"), |_| "a test".to_owned()));
        let knocking = async {
            let mut silent = Vec::new();
            for _ in 0..3 * AT_ONCE {
                let (near, far) = duplex(1 << 10);
                knock.send(Ok(far)).await.expect("a listener");
                silent.push(near);
            }
            let (near, far) = duplex(1 << 10);
            knock.send(Ok(far)).await.expect("a listener");
            let mut near = dial_with_secret(near, &secret("a")).await.expect("let in");
            near.write_all(b"!").await.expect("sent");
            near.flush().await.expect("sent");
            (silent, near)
        };
        let begun = monotonic();
        let ((silent, _near), peer) = tokio::join!(knocking, let_in.next());
        assert_eq!(monotonic(), begun, "it waited for nobody");
        assert_eq!(read(&mut peer.expect("a connection").expect("a peer")).await.ok(), Some(*b"!"));
        // Silent connections are given up in time.
        assert!(timeout(2 * LONGEST, let_in.next()).await.is_err());
        for mut near in silent {
            assert_eq!(near.read(&mut [0; 9]).await.expect("closed"), 0);
        }
    }

    #[test]
    fn an_end_is_told_of_once_a_minute() {
        let (warnings, now) = (WarningLimiter::default(), monotonic());
        assert!(warnings.is_new("a", now) && warnings.is_new("b", now));
        assert!(!warnings.is_new("a", now + TELL_AGAIN / 2));
        assert!(warnings.is_new("a", now + TELL_AGAIN));
        assert_eq!((0..1_000).filter(|n| warnings.is_new(&n.to_string(), now + TELL_AGAIN)).count(), WARNED_ENDS - 1);
    }
}
