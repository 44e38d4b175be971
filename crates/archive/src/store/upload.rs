//! Writes one large object, without holding it in memory.

use bytes::Bytes;
use object_store::{ObjectStoreExt as _, PutPayload, WriteMultipart};

use super::Store;
use crate::Error;

/// The size of a part. S3 wants at least 5 MiB in each but the last.
const PART_BYTES: u64 = 8 << 20;
/// The most parts that S3 takes for one object.
const PARTS: u64 = 10_000;
/// Parts on their way at one time.
const AT_ONCE: usize = 3;

/// An object that is being written. It appears only when it is finished.
pub(crate) struct Upload<'a> {
    store: &'a Store,
    name: String,
    /// `None`: the object is small, and goes in one request.
    parts: Option<WriteMultipart>,
    held: Vec<Bytes>,
}

impl Store {
    /// Begins an object of `size` bytes. The caller must own the folder: this would replace an object of that name.
    pub(crate) async fn upload(&self, name: String, size: u64) -> Result<Upload<'_>, Error> {
        let mut parts = None;
        if size > PART_BYTES {
            let begun = self.objects().put_multipart(&self.path(&name)).await;
            let part = usize::try_from(PART_BYTES.max(size.div_ceil(PARTS))).unwrap_or(usize::MAX);
            parts = Some(WriteMultipart::new_with_chunk_size(begun.map_err(self.failed("write", &name))?, part));
        }
        Ok(Upload { store: self, name, parts, held: Vec::new() })
    }
}

impl Upload<'_> {
    pub(crate) async fn write(&mut self, bytes: Bytes) -> Result<(), Error> {
        match &mut self.parts {
            Some(parts) => {
                parts.wait_for_capacity(AT_ONCE).await.map_err(self.store.failed("write", &self.name))?;
                parts.put(bytes);
            }
            None => self.held.push(bytes),
        }
        Ok(())
    }

    pub(crate) async fn finish(self) -> Result<(), Error> {
        let Self { store, name, parts, held } = self;
        let done = match parts {
            Some(parts) => parts.finish().await,
            None => store.objects().put(&store.path(&name), PutPayload::from_iter(held)).await,
        };
        done.map(drop).map_err(store.failed("write", &name))
    }

    /// Frees the parts that the store has so far.
    pub(crate) async fn abort(self) {
        if let Some(parts) = self.parts {
            // The caller has the error that matters. A lifecycle rule of the bucket removes what stays.
            let _ = parts.abort().await;
        }
    }
}
