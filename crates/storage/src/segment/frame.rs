//! A segment file is a sequence of frames. A frame is read whole or not at all, so a batch is atomic.
//!
//! ```text
//! length of the body | CRC-32 of the body | CRC-32 of these 8 bytes | body
//! ```
//!
//! The numbers have 4 bytes, in little endian. The body is protobuf. The header has a checksum of its own, because a damaged
//! length could otherwise look like a file that a crash has cut short.

use std::io::{self, Read};

use bytes::Bytes;
use prost::Message;

/// Bytes before the body.
pub(super) const HEADER: usize = 12;

/// Replaces the content of `frame` by the frame of `body`.
pub(super) fn encode(body: &impl Message, frame: &mut Vec<u8>) -> io::Result<()> {
    frame.clear();
    frame.resize(HEADER, 0);
    body.encode(frame).map_err(io::Error::other)?;
    let (header, body) = frame.split_at_mut(HEADER);
    header[..4].copy_from_slice(&u32::try_from(body.len()).map_err(io::Error::other)?.to_le_bytes());
    header[4..8].copy_from_slice(&crc32fast::hash(body).to_le_bytes());
    let checksum = crc32fast::hash(&header[..8]);
    header[8..].copy_from_slice(&checksum.to_le_bytes());
    Ok(())
}

/// Reads the body of the next frame. `UnexpectedEof` if the file ends before the frame does, `InvalidData` if a checksum
/// is wrong.
pub(super) fn read(file: &mut impl Read) -> io::Result<Bytes> {
    let mismatch = || io::Error::new(io::ErrorKind::InvalidData, "checksum mismatch");
    let mut header = [[0; 4]; 3];
    file.read_exact(header.as_flattened_mut())?;
    let (length, of_body) = parse(header).ok_or_else(mismatch)?;
    let mut body = vec![0; length as usize];
    file.read_exact(&mut body)?;
    if crc32fast::hash(&body) == of_body { Ok(body.into()) } else { Err(mismatch()) }
}

/// The length of the frame that `bytes` begin with, header included. `None`: they begin with no intact header.
pub(super) fn length(bytes: &[u8]) -> Option<usize> {
    let (length, _) = parse(*bytes.as_chunks().0.first_chunk()?)?;
    Some(HEADER + length as usize)
}

/// The length and the checksum of the body, if the header is intact.
fn parse(header: [[u8; 4]; 3]) -> Option<(u32, u32)> {
    let [length, of_body, of_header] = header.map(u32::from_le_bytes);
    (crc32fast::hash(header[..2].as_flattened()) == of_header).then_some((length, of_body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cut_and_each_flipped_bit_is_told_as_what_it_is() {
        let mut frame = Vec::new();
        encode(&"order 9001".to_owned(), &mut frame).unwrap();
        assert_eq!(String::decode(read(&mut &frame[..]).unwrap()).unwrap(), "order 9001");
        for at in 0..frame.len() {
            assert_eq!(read(&mut &frame[..at]).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
            for bit in 0..8 {
                let mut damaged = frame.clone();
                damaged[at] ^= 1 << bit;
                assert_eq!(read(&mut &damaged[..]).unwrap_err().kind(), io::ErrorKind::InvalidData);
            }
        }
    }
}
