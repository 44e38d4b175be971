//! How much of each kind of input is read, mostly in bytes. An input without an end, such as a device, must not fill the memory.

/// A body, the input of a saga, or a result: the largest body that a server can be set to take.
pub const BODY: u64 = 4 << 20;
/// A message on a line of JSON: the largest body with each byte escaped as `\u0000`, and the other fields.
pub const JSON_LINE: u64 = 6 * BODY + (1 << 20);
/// A file in TOML or YAML, or a list of lease tokens.
pub const DOCUMENT: u64 = 16 << 20;
/// The number of keys and values in such a file. Each takes hundreds of bytes once it is parsed. The export of 10,000 queues fits.
pub const VALUES: usize = 600_000;
/// Certificates and keys. All authorities that a system trusts take a tenth of it.
pub const PEM: u64 = 4 << 20;
/// A token, or the secret of peers.
pub const SECRET: u64 = 64 << 10;
