//! Estimates how much memory a request takes up once it is decoded. An empty message in a list is sent in two bytes and takes up
//! hundreds, so a few megabytes could become gigabytes. The format: <https://protobuf.dev/programming-guides/encoding/>.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use ticketrail_core::limits;

use super::memory::Class;
use crate::status::Refusal;

/// The turn of a message with many fields, for each further one: four times what it takes to decode a tag.
const TURN_PER_FIELD: Duration = Duration::from_micros(1);
/// The memory of a text or a list, without its content, and more than that of a number.
const FIELD: usize = 24;
/// How deep messages may be in the request. The decoder allows no more.
const DEPTH: usize = 99;

/// The types of all messages, as far as the estimate needs them.
#[derive(Debug, Default)]
pub(super) struct Types {
    types: Vec<MessageType>,
}

#[derive(Debug)]
struct MessageType {
    /// Its estimated memory.
    memory: usize,
    fields: BTreeMap<u64, Field>,
    /// The class that it gives to a request.
    class: Option<Class>,
    /// The class of a request of this type that has all the messages that it can have.
    possible_class: Class,
}

/// What a field holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Field {
    /// A message of this type.
    Message(usize),
    /// A text or bytes.
    Text,
    /// Numbers.
    Number,
}

impl Types {
    /// The types of the messages in `files`, and the number of each by its full name, such as `.ticketrail.v1.Fence`.
    pub(super) fn new(files: &[FileDescriptorSet]) -> (Self, HashMap<String, usize>) {
        let mut found = Vec::new();
        for file in files.iter().flat_map(|set| &set.file) {
            let scope = if file.package().is_empty() { String::new() } else { format!(".{}", file.package()) };
            file.message_type.iter().for_each(|message| collect(&scope, message, &mut found));
        }
        let numbers: HashMap<String, usize> =
            found.iter().enumerate().map(|(number, (name, _))| (name.clone(), number)).collect();
        let fields = |message: &DescriptorProto| {
            let field = |field: &prost_types::FieldDescriptorProto| {
                let of = field.r#type();
                let holds = if matches!(of, Type::Message | Type::Group) {
                    Field::Message(*numbers.get(field.type_name())?)
                } else if matches!(of, Type::String | Type::Bytes) {
                    Field::Text
                } else {
                    Field::Number
                };
                Some((u64::try_from(field.number()).ok()?, holds))
            };
            message.field.iter().filter_map(field).collect()
        };
        let types = found.iter().map(|(name, message)| MessageType {
            memory: FIELD * (1 + message.field.len()),
            fields: fields(message),
            class: Class::of_type(name),
            possible_class: Class::default(),
        });
        let mut types = Self { types: types.collect() };
        for root in 0..found.len() {
            types.types[root].possible_class = types.find_class(root);
        }
        (types, numbers)
    }

    /// Combines the classes of all types that can be in a message of the type `root`.
    fn find_class(&self, root: usize) -> Class {
        let (mut seen, mut next) = (BTreeSet::from([root]), vec![root]);
        while let Some(of) = next.pop() {
            for field in self.types[of].fields.values() {
                if let Field::Message(inner) = *field
                    && seen.insert(inner)
                {
                    next.push(inner);
                }
            }
        }
        seen.into_iter().filter_map(|of| self.types[of].class).reduce(Class::and).unwrap_or_default()
    }
}

/// Adds a message and those that are declared in it.
fn collect<'d>(scope: &str, message: &'d DescriptorProto, found: &mut Vec<(String, &'d DescriptorProto)>) {
    let name = format!("{scope}.{}", message.name());
    message.nested_type.iter().for_each(|nested| collect(&name, nested, found));
    found.push((name, message));
}

/// The estimate for one message, made while its bytes arrive.
#[derive(Debug, Clone)]
pub(super) struct DecodedSize {
    types: Arc<Types>,
    /// The type of the request.
    root: usize,
    size: usize,
    fields: usize,
    /// The class of the messages in the request, if any has one.
    class: Option<Class>,
    /// How many bytes of the request were read.
    at: u64,
    /// The messages in the request that are being read, the innermost last: the type of each, and where it ends.
    open: Vec<(usize, u64)>,
    next: Next,
    /// The number that is being read, and how many bits of it are known.
    number: (u64, u32),
}

/// What the next byte belongs to.
#[derive(Debug, Clone, Copy)]
enum Next {
    /// The key of a field: its number, and the type of its value.
    Key,
    /// A value that is a number.
    Number,
    /// The length of a value.
    Length(Option<Field>),
    /// The rest of a value.
    Value(u64),
    /// The message is malformed. That is for the decoder to say.
    Unknown,
}

impl DecodedSize {
    /// For requests of the type `root`.
    pub(super) fn new(types: Arc<Types>, root: usize) -> Self {
        Self { types, root, size: 0, fields: 0, class: None, at: 0, open: Vec::new(), next: Next::Key, number: (0, 0) }
    }

    /// Begins with the next message.
    pub(super) fn restart(&mut self) {
        (self.size, self.fields, self.class, self.at) = (0, 0, None, 0);
        self.open.clear();
        (self.next, self.number) = (Next::Key, (0, 0));
    }

    /// How many fields were read, at any depth.
    pub(super) fn fields(&self) -> usize {
        self.fields
    }

    /// The estimate so far, in bytes.
    pub(super) fn estimate(&self) -> usize {
        self.size
    }

    /// The class of a request that has not been read to its end. Until a message in it has a class, its type decides.
    pub(super) fn expected_class(&self) -> Class {
        self.class.or(self.types.types.get(self.root).map(|root| root.possible_class)).unwrap_or_default()
    }

    /// The class of a request that has been read.
    pub(super) fn class(&self) -> Class {
        self.class.or(self.types.types.get(self.root).and_then(|root| root.class)).unwrap_or_default()
    }

    /// How long a turn the message needs before it is decoded. `None`: it has few fields.
    pub(super) fn turn(&self) -> Option<Duration> {
        Some(TURN_PER_FIELD * self.fields.checked_sub(limits::FREE_FIELDS)? as u32)
    }

    /// Reads more bytes. Returns the estimate so far, or refuses a message with too many parts.
    pub(super) fn add(&mut self, mut bytes: &[u8]) -> Result<usize, Refusal> {
        while let Some((first, rest)) = bytes.split_first().filter(|_| self.fields <= limits::FIELDS) {
            if let Next::Value(left) = self.next {
                let came = left.min(bytes.len() as u64);
                bytes = bytes.get(usize::try_from(came).unwrap_or(usize::MAX)..).unwrap_or_default();
                self.next = if came == left { Next::Key } else { Next::Value(left - came) };
                self.pass(came);
                continue;
            }
            if let Next::Unknown = self.next {
                break;
            }
            bytes = rest;
            self.pass(1);
            let (number, bits) = self.number;
            let number = number | u64::from(first & 0x7f).checked_shl(bits).unwrap_or(0);
            if first & 0x80 != 0 {
                self.number = (number, bits.saturating_add(7));
                continue;
            }
            self.number = (0, 0);
            self.next = self.after(number);
        }
        if self.fields > limits::FIELDS {
            return Err(Refusal::too_many_fields());
        }
        if self.size > limits::DECODED_BYTES { Err(Refusal::too_much_memory()) } else { Ok(self.size) }
    }

    /// What follows a number that is complete.
    fn after(&mut self, number: u64) -> Next {
        match self.next {
            Next::Key => {
                self.fields += 1;
                let of = self.open.last().map_or(self.root, |(of, _)| *of);
                let field = self.types.types.get(of).and_then(|of| of.fields.get(&(number >> 3)));
                match number & 7 {
                    // No field has the number 0.
                    _ if number >> 3 == 0 => Next::Unknown,
                    0 => Next::Number,
                    1 => Next::Value(8),
                    2 => Next::Length(field.copied()),
                    5 => Next::Value(4),
                    _ => Next::Unknown,
                }
            }
            Next::Length(field) => {
                let memory = match field {
                    Some(Field::Message(of)) => self.types.types.get(of).map_or(0, |of| {
                        self.class = [self.class, of.class].into_iter().flatten().reduce(Class::and);
                        of.memory
                    }),
                    Some(Field::Text) => FIELD,
                    // Unknown fields are not kept, and numbers take up hardly more than they were sent in.
                    Some(Field::Number) | None => 0,
                };
                self.size = self.size.saturating_add(memory);
                match field {
                    _ if number == 0 => Next::Key,
                    Some(Field::Message(of)) if self.open.len() < DEPTH => {
                        self.open.push((of, self.at.saturating_add(number)));
                        Next::Key
                    }
                    _ => Next::Value(number),
                }
            }
            Next::Number | Next::Value(_) | Next::Unknown => Next::Key,
        }
    }

    /// Goes on by so many bytes, and closes the messages that end there.
    fn pass(&mut self, bytes: u64) {
        self.at = self.at.saturating_add(bytes);
        while self.open.last().is_some_and(|(_, end)| *end <= self.at) {
            self.open.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use ticketrail_proto::{FILE_DESCRIPTOR_SET, kubemq, v1};

    use super::*;

    fn size_of(name: &str) -> DecodedSize {
        let files = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("descriptors");
        let (types, numbers) = Types::new(&[files]);
        DecodedSize::new(Arc::new(types), numbers[name])
    }

    #[test]
    fn the_estimate_is_the_same_however_the_bytes_come() {
        let message = v1::NewMessage {
            body: vec![0x0a; 300].into(),
            tags: [("region".to_owned(), "eu".to_owned()), ("a".to_owned(), String::new())].into(),
            ..v1::NewMessage::default()
        };
        let request =
            v1::EnqueueRequest { messages: vec![message; 3], queue: "orders".to_owned(), ..Default::default() };
        let bytes = request.encode_to_vec();
        let whole = size_of(".ticketrail.v1.EnqueueRequest").add(&bytes).expect("small");
        let messages = 3 * std::mem::size_of::<v1::NewMessage>();
        assert!((messages / 2..messages * 4).contains(&whole), "{whole} for {messages} bytes of messages");
        for piece in 1..60 {
            let mut size = size_of(".ticketrail.v1.EnqueueRequest");
            let last = bytes.chunks(piece).map(|piece| size.add(piece).expect("small")).last();
            assert_eq!(last, Some(whole), "in pieces of {piece}");
        }
    }

    #[test]
    fn empty_messages_in_messages_count() {
        let definition = v1::SagaDefinition { steps: vec![v1::SagaStep::default(); 200_000], ..Default::default() };
        let request = v1::PutSagaDefinitionRequest { definition: Some(definition), ..Default::default() };
        let bytes = request.encode_to_vec();
        assert!(bytes.len() < 500_000);
        assert!(
            size_of(".ticketrail.v1.PutSagaDefinitionRequest")
                .add(&bytes)
                .is_err_and(|refusal| refusal.message.contains("48 MiB"))
        );
    }

    #[test]
    fn the_type_decides_the_class_of_an_unread_request() {
        let class = |name: &str| size_of(&format!(".ticketrail.v1.{name}Request")).expected_class();
        assert_eq!(["Enqueue", "Produce", "Publish", "StartSaga"].map(class), [Class::Entering; 4]);
        assert_eq!(["Settle", "Consume", "Receive"].map(class), [Class::Serving; 3]);
        assert_eq!(class("Commit"), Class::Mixed);
        assert_eq!(size_of(".kubemq.QueuesDownstreamRequest").expected_class(), Class::Serving);
    }

    #[test]
    fn new_messages_and_settlements_decide_the_class() {
        let class = |name: &str, request: Vec<u8>| {
            let mut size = size_of(name);
            size.add(&request).expect("small");
            size.class()
        };
        let commit = |request: v1::CommitRequest| class(".ticketrail.v1.CommitRequest", request.encode_to_vec());
        let enqueue = vec![v1::Enqueue { message: Some(v1::NewMessage::default()), ..Default::default() }];
        let publish = vec![v1::Publish { event: Some(v1::NewEvent::default()), ..Default::default() }];
        let batch = kubemq::QueueMessagesBatchRequest { messages: vec![Default::default()], ..Default::default() };
        let entering = [
            commit(v1::CommitRequest { enqueue: enqueue.clone(), ..Default::default() }),
            commit(v1::CommitRequest { publish, ..Default::default() }),
            class(".kubemq.QueueMessagesBatchRequest", batch.encode_to_vec()),
            class(".kubemq.Event", Vec::new()),
            class(".ticketrail.v1.StartSagaRequest", Vec::new()),
        ];
        assert_eq!(entering, [Class::Entering; 5]);
        let settles = v1::CommitRequest { settle: vec![Default::default(); 2], ..Default::default() };
        assert_eq!(commit(v1::CommitRequest { enqueue, ..settles.clone() }), Class::Mixed);
        assert_eq!([commit(settles), class(".ticketrail.v1.ReceiveRequest", Vec::new())], [Class::Serving; 2]);
    }

    #[test]
    fn unknown_fields_count() {
        let (mut size, unknown) = (size_of(".ticketrail.v1.EnqueueRequest"), [0x78, 0]);
        assert_eq!(size.add(&unknown.repeat(limits::FIELDS)).ok(), Some(0));
        assert!(size.add(&unknown).is_err_and(|refusal| refusal.message.contains("450000 fields")));
    }

    #[test]
    fn the_largest_commit_is_small_enough() {
        let entries = |count: u32| (0..count).map(|number| (format!("key-{number}"), "value".to_owned()));
        let message =
            v1::NewMessage { tags: entries(64).collect(), headers: entries(64).collect(), ..Default::default() };
        let part = v1::Enqueue { queue: "orders".to_owned(), message: Some(message) };
        let request = v1::CommitRequest { enqueue: vec![part; 1_000], ..Default::default() };
        assert!(size_of(".ticketrail.v1.CommitRequest").add(&request.encode_to_vec()).is_ok());
    }

    #[test]
    fn what_is_malformed_is_left_to_the_decoder() {
        let mut size = size_of(".ticketrail.v1.EnqueueRequest");
        assert_eq!(size.add(&[0xff; 1_000]).ok(), Some(0));
        size.restart();
        // A message that is longer than the one around it.
        assert!(size.add(&[0x22, 2, 0x0a, 0x7f, 0, 0, 0]).is_ok_and(|size| size < 10_000));
    }
}
