//! One call in bare frames of HTTP/2. A library would drop what it has not written yet when a call is cancelled.

use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::{DEADLINE, Server};
use crate::raw::framed;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const CANCEL: u32 = 8;

/// How a client leaves behind its last request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Leaving {
    EndsAndCancels,
    Cancels,
    /// Its process ends.
    Disconnects,
}

/// A connection with one call.
pub(super) struct Call(TcpStream);

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a short frame").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn data(requests: &[impl Message]) -> Vec<u8> {
    requests.iter().flat_map(|request| frame(DATA, 0, 1, &framed(&request.encode_to_vec()))).collect()
}

impl Call {
    pub(super) async fn open(server: &Server, method: &str, user_agent: &str) -> Self {
        let path = format!("/kubemq.kubemq/{method}");
        let text = |text: &str| [&[u8::try_from(text.len()).expect("a short text")], text.as_bytes()].concat();
        let headers = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", &path),
            (":authority", &server.address),
            ("content-type", "application/grpc"),
            ("user-agent", user_agent),
        ];
        let headers = headers.map(|(name, value)| [vec![0], text(name), text(value)].concat()).concat();
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        let begin = [preface, frame(SETTINGS, 0, 0, &[]), frame(HEADERS, END_HEADERS, 1, &headers)].concat();
        let mut socket = TcpStream::connect(&server.address).await.expect("a connection");
        socket.write_all(&begin).await.expect("an open connection");
        let mut call = Self(socket);
        call.read(HEADERS).await;
        call
    }

    /// The payload of the next frame of this kind.
    async fn read(&mut self, kind: u8) -> Vec<u8> {
        let read = async {
            loop {
                let mut head = [0; 9];
                self.0.read_exact(&mut head).await.expect("a frame");
                let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
                self.0.read_exact(&mut payload).await.expect("a whole frame");
                if head[3] == kind {
                    return payload;
                }
            }
        };
        tokio::time::timeout(DEADLINE, read).await.expect("a frame in time")
    }

    /// Sends a request, and reads an answer that fits into one frame.
    pub(super) async fn ask<A: Message + Default>(&mut self, request: impl Message) -> A {
        self.0.write_all(&data(&[request])).await.expect("an open connection");
        A::decode(&self.read(DATA).await[5..]).expect("an answer")
    }

    /// Sends the last requests and leaves, all in one write. Keep the result until the server has read them.
    pub(super) async fn leave(mut self, requests: &[impl Message], leaving: Leaving) -> Self {
        let cancel = frame(RST_STREAM, 0, 1, &CANCEL.to_be_bytes());
        let end = match leaving {
            Leaving::EndsAndCancels => [frame(DATA, END_STREAM, 1, &[]), cancel].concat(),
            Leaving::Cancels => cancel,
            Leaving::Disconnects => Vec::new(),
        };
        self.0.write_all(&[data(requests), end].concat()).await.expect("an open connection");
        if matches!(leaving, Leaving::Disconnects) {
            self.0.shutdown().await.expect("an open connection");
        }
        self
    }
}
