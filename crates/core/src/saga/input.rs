//! The stored input of a saga. A large one with a list is stored in pages, so that reading an item does not cost the whole input.

use std::ops::Range;

use bytes::Bytes;
use twox_hash::XxHash3_64;

use crate::fault::{Fault, broken};
use crate::feature::Feature;
use crate::keys;
use crate::saga::definition::StepKind;
use crate::saga::instance::{Instance, SagaRecord};
use crate::saga::parts::Part;
use crate::state::Txn;

/// The bytes of a page. It is a part of the stored format.
const PAGE_BYTES: usize = 16 << 10;

impl Instance {
    /// Stores its input. The body has the first page, or all of it.
    pub(crate) fn put_input(&mut self, txn: &mut Txn<'_>, input: &[u8]) {
        txn.header.last_body = txn.header.last_body.saturating_add(1);
        self.record.input = txn.header.last_body;
        self.record.input_bytes = u64::try_from(input.len()).unwrap_or(u64::MAX);
        self.record.input_is_paged = input.len() > PAGE_BYTES
            && txn.header.has(Feature::PagedInputs)
            && self.definition.steps.iter().any(|step| step.kind() == StepKind::Each);
        if self.record.input_is_paged && txn.header.has(Feature::InputChecksums) {
            self.record.input_checksum = Some(checksum_of(input));
        }
        // Copies: the input is a slice of the whole entry.
        let mut pages = input.chunks(self.record.page_bytes()).map(Bytes::copy_from_slice);
        txn.overlay.put(keys::body(self.record.input), pages.next().unwrap_or_default());
        for (number, page) in (1u32..).zip(pages) {
            self.add_part(txn, Part::InputPage(number), page);
        }
    }
}

impl SagaRecord {
    fn page_bytes(&self) -> usize {
        if self.input_is_paged { PAGE_BYTES } else { usize::MAX }
    }
}

/// A part of a text.
#[derive(Debug, Clone, Default)]
pub(crate) struct Window {
    /// Where it begins in the text.
    pub start: usize,
    /// Its bytes.
    pub bytes: Bytes,
}

impl Window {
    /// These bytes of the text, if it has them all.
    pub(crate) fn get(&self, range: &Range<usize>) -> Option<Bytes> {
        let wanted = self.bytes.get(range.start.checked_sub(self.start)?..range.end.checked_sub(self.start)?)?;
        Some(self.bytes.slice_ref(wanted))
    }
}

/// All bytes of a saga's input.
pub(crate) fn whole(txn: &Txn<'_>, saga: u64, record: &SagaRecord) -> Result<Bytes, Fault> {
    if record.input == 0 {
        return Ok(Bytes::new());
    }
    let all = 0..usize::try_from(record.input_bytes).unwrap_or(usize::MAX);
    pages(txn, saga, record, &all).map(|window| window.bytes)
}

/// The checksum of a saga's input. `body` is all of that input, if the caller has read it. Otherwise this reads at most one page.
/// For pages that were stored without a checksum, it covers only the first.
pub(crate) fn checksum(txn: &Txn<'_>, saga: &Instance, body: Option<&[u8]>) -> Result<u32, Fault> {
    match (saga.record.input_checksum, body) {
        (Some(stored), _) => Ok(stored),
        (None, Some(body)) => Ok(checksum_of(body)),
        (None, None) => Ok(checksum_of(&pages(txn, saga.number, &saga.record, &(0..1))?.bytes)),
    }
}

/// Inboxes store it, so it must never change.
fn checksum_of(input: &[u8]) -> u32 {
    u32::try_from(XxHash3_64::oneshot(input) >> 32).unwrap_or(u32::MAX)
}

/// The pages of a saga's input that have these bytes.
pub(crate) fn pages(txn: &Txn<'_>, saga: u64, record: &SagaRecord, range: &Range<usize>) -> Result<Window, Fault> {
    let key = keys::body(record.input);
    let page = |number: usize| match number {
        0 => txn.overlay.get(&key)?.ok_or_else(|| broken("the input of a saga", &key, "there is none")),
        _ => Part::InputPage(u32::try_from(number).unwrap_or(u32::MAX)).read(txn, saga),
    };
    let page_of = |offset: usize| offset.checked_div(record.page_bytes()).unwrap_or(0);
    let (first, last) = (page_of(range.start), page_of(range.end.saturating_sub(1)));
    let bytes = if first < last {
        (first..=last).map(page).collect::<Result<Vec<_>, _>>()?.concat().into()
    } else {
        page(first)?
    };
    Ok(Window { start: first.saturating_mul(record.page_bytes()), bytes })
}
