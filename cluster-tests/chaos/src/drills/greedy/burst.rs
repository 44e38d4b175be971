//! A client that opens all its long polls with one write. A gRPC library would take longer to send them than the node to refuse them.

use std::net::SocketAddr;

use prost::Message as _;
use ticketrail_proto::v1::ReceiveRequest;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};

/// The types of frames, and their flags (RFC 9113, section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const FIELDS: [(&str, &str); 6] = [
    (":method", "POST"),
    (":scheme", "http"),
    (":authority", "leader"),
    (":path", "/ticketrail.v1.QueueService/Receive"),
    ("content-type", "application/grpc"),
    ("te", "trailers"),
];

/// All that such a client sends for so many `calls`.
pub(super) fn bytes(request: &ReceiveRequest, calls: u32) -> Vec<u8> {
    // The first call puts the fields into HPACK's table, whose newest entry has the index 62 (RFC 7541, section 2.3.3).
    let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    let first = FIELDS.map(|(name, value)| [vec![0x40], text(name), text(value)].concat()).concat();
    let later = Vec::from_iter((62..62 + FIELDS.len() as u8).rev().map(|index| 0x80 | index));
    let message = [&[0], &(request.encoded_len() as u32).to_be_bytes()[..], &request.encode_to_vec()].concat();
    let mut bytes = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat();
    for stream in (1..2 * calls).step_by(2) {
        bytes.extend(frame(HEADERS, END_HEADERS, stream, if stream == 1 { &first } else { &later }));
        bytes.extend(frame(DATA, END_STREAM, stream, &message));
    }
    bytes
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Opens a connection from each of the `sources`, and then writes the `bytes` to all of them.
pub(super) async fn send(
    sources: impl Iterator<Item = SocketAddr>,
    to: SocketAddr,
    bytes: &[u8],
) -> std::io::Result<Vec<TcpStream>> {
    let mut connections = Vec::new();
    for source in sources {
        let socket = TcpSocket::new_v4()?;
        socket.bind(source)?;
        connections.push(socket.connect(to).await?);
    }
    // The node may close any of them meanwhile.
    futures::future::join_all(connections.iter_mut().map(|connection| connection.write_all(bytes))).await;
    Ok(connections)
}
