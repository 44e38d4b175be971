//! The way to the server. It carries one request on each connection, so a change of its behaviour reaches the next request.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ticketrail_demo::ports;
use ticketrail_poll::{DEADLINE, pass_async, poll};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// What clients find at the store's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behaviour {
    /// The server answers.
    Pass,
    /// Each request waits this long before the server gets it.
    Delay(Duration),
    /// Nothing listens.
    Down,
    /// Requests get no answer. Their connections are closed when the behaviour changes.
    Silent,
    /// Each request is answered with this HTTP status and this error code of S3, such as 403 and `AccessDenied`.
    Refuse(u16, &'static str),
    /// The same for uploads only, as by a store that is full.
    RefuseWrites(u16, &'static str),
    /// An upload without a checksum is refused, as Amazon does under Object Lock.
    DemandChecksums,
    /// The first this many attempts to upload an object's second part get `SlowDown`, and so does every seventh request.
    Throttle(usize),
}

#[derive(Debug)]
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    server: SocketAddr,
    behaviour: watch::Sender<Behaviour>,
    /// The first line of each request so far.
    requests: watch::Sender<Vec<String>>,
    /// `None` while it is down.
    listening: Mutex<Option<JoinHandle<()>>>,
    /// Its own, since most tests have none. `None` only while it is dropped.
    runtime: Option<Runtime>,
}

impl Proxy {
    pub(crate) fn start(ip: Ipv4Addr, server: SocketAddr) -> anyhow::Result<Self> {
        let proxy = Self {
            address: (ip, ports::free()?).into(),
            server,
            behaviour: watch::Sender::new(Behaviour::Down),
            requests: watch::Sender::default(),
            listening: Mutex::default(),
            runtime: Some(tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?),
        };
        proxy.set(Behaviour::Pass)?;
        Ok(proxy)
    }

    pub(crate) fn set(&self, behaviour: Behaviour) -> anyhow::Result<()> {
        let mut listening = self.listening.lock().unwrap_or_else(PoisonError::into_inner);
        self.behaviour.send_replace(behaviour);
        if behaviour == Behaviour::Down {
            if let Some(task) = listening.take() {
                task.abort();
                poll(DEADLINE, || Ok(task.is_finished().then_some(())))?;
            }
        } else if let (None, Some(runtime)) = (&*listening, &self.runtime) {
            let _entered = runtime.enter();
            let listener = std::net::TcpListener::bind(self.address)?;
            listener.set_nonblocking(true)?;
            let listener = TcpListener::from_std(listener)?;
            let (server, behaviour, requests) = (self.server, self.behaviour.subscribe(), self.requests.clone());
            *listening = Some(runtime.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    connections.spawn(answer(client, server, behaviour.clone(), requests.clone()));
                    while connections.try_join_next().is_some() {}
                }
            }));
        }
        Ok(())
    }

    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.borrow().clone()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // A plain drop would panic in an async test.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

async fn answer(
    client: TcpStream,
    server: SocketAddr,
    mut behaviour: watch::Receiver<Behaviour>,
    requests: watch::Sender<Vec<String>>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut client = BufReader::new(client);
    let (head, body) = read_request(&mut client).await?;
    requests.send_modify(|requests| requests.extend(head.lines().next().map(str::to_owned)));
    let is_write = head.starts_with("PUT ") || head.starts_with("POST ");
    let now = *behaviour.borrow_and_update();
    match now {
        Behaviour::Down => return Ok(()),
        Behaviour::Silent => return behaviour.changed().await.map_err(io::Error::other),
        Behaviour::Refuse(status, code) => return client.write_all(refusal(status, code).as_bytes()).await,
        Behaviour::RefuseWrites(status, code) if is_write => {
            return client.write_all(refusal(status, code).as_bytes()).await;
        }
        Behaviour::Delay(delay) => pass_async(delay).await,
        Behaviour::DemandChecksums if head.starts_with("PUT ") && !head.contains("\nx-amz-checksum-") => {
            let refusal = refusal_with(400, "InvalidRequest", "Object Lock needs Content-MD5 or x-amz-checksum-*");
            return client.write_all(refusal.as_bytes()).await;
        }
        Behaviour::Throttle(attempts) if is_throttled(&requests, &head, attempts) => {
            return client.write_all(refusal(503, "SlowDown").as_bytes()).await;
        }
        Behaviour::Pass | Behaviour::RefuseWrites(..) | Behaviour::DemandChecksums | Behaviour::Throttle(_) => {}
    }
    let mut server = TcpStream::connect(server).await?;
    server.set_nodelay(true)?;
    server.write_all(format!("{head}Connection: close\r\n\r\n").as_bytes()).await?;
    // A server that refuses a request may hang up before its body ends. Its answer still counts.
    let _ = server.write_all(&body).await;
    tokio::io::copy(&mut server, &mut client).await.map(drop)
}

/// The head of a request without its empty line, and its body. S3 requires the length of each body.
async fn read_request(client: &mut BufReader<TcpStream>) -> io::Result<(String, Vec<u8>)> {
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        if client.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if line == "\r\n" {
            break;
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
        head.push_str(&line);
    }
    let mut body = vec![0; length];
    client.read_exact(&mut body).await?;
    Ok((head, body))
}

fn is_throttled(requests: &watch::Sender<Vec<String>>, head: &str, attempts: usize) -> bool {
    let requests = requests.borrow();
    let attempt = || requests.iter().filter(|line| head.starts_with(line.as_str())).count();
    requests.len().is_multiple_of(7) || (head.contains("partNumber=2&") && attempt() <= attempts)
}

fn refusal(status: u16, code: &str) -> String {
    refusal_with(status, code, "refused for a test")
}

fn refusal_with(status: u16, code: &str, message: &str) -> String {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    let headers = format!("Content-Type: application/xml\r\nContent-Length: {}\r\nConnection: close", body.len());
    format!("HTTP/1.1 {status} Refused\r\n{headers}\r\n\r\n{body}")
}
