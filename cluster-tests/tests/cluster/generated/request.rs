//! Makes requests out of the descriptions of the services.

use std::collections::BTreeMap;

use anyhow::Context as _;
use fastrand::Rng;
use prost::Message as _;
use prost::encoding::{WireType, decode_varint, encode_key, encode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// Texts that queues, namespaces, ids and bodies are made of, beside those that the server has said.
const TEXTS: [&str; 12] =
    ["", "a", "b", "orders", "orders.dlq", "default", "shop", "-", "x/y:z", "é", "\u{1b}[2J", "a name with spaces"];
/// Numbers, beside those that the server has said.
const NUMBERS: [u64; 16] = [
    0,
    1,
    1,
    2,
    3,
    5,
    10,
    60,
    1_000,
    3_600,
    1 << 20,
    i32::MAX as u64,
    u32::MAX as u64,
    i64::MAX as u64,
    i64::MIN as u64,
    u64::MAX,
];
/// How deep messages stand in messages.
const DEPTH: usize = 5;
/// Texts and numbers of the server that are remembered.
const LEARNED: usize = 300;

/// A method of a service.
#[derive(Debug, Clone)]
pub(crate) struct Method {
    /// Such as `/ticketrail.v1.QueueService/Enqueue`.
    pub(crate) path: String,
    input: String,
    streams: bool,
}

/// Makes requests. The same seed and the same replies give the same ones.
pub(crate) struct Generator {
    pub(crate) rng: Rng,
    methods: Vec<Method>,
    messages: BTreeMap<String, DescriptorProto>,
    enums: BTreeMap<String, Vec<i32>>,
    texts: Vec<Vec<u8>>,
    numbers: Vec<u64>,
    /// A text that no request may have.
    forbidden: &'static str,
}

impl Generator {
    pub(crate) fn new(seed: u64, forbidden: &'static str) -> anyhow::Result<Self> {
        let described = FileDescriptorSet::decode(ticketrail_proto::FILE_DESCRIPTOR_SET)?;
        let mut generator = Self {
            rng: Rng::with_seed(seed),
            methods: Vec::new(),
            messages: BTreeMap::new(),
            enums: BTreeMap::new(),
            texts: Vec::new(),
            numbers: Vec::new(),
            forbidden,
        };
        for file in &described.file {
            let package = format!(".{}", file.package());
            for message in &file.message_type {
                generator.describe(&package, message);
            }
            for it in &file.enum_type {
                let numbers = it.value.iter().map(|value| value.number()).collect();
                generator.enums.insert(format!("{package}.{}", it.name()), numbers);
            }
            let public = file.service.iter().filter(|_| file.package() == "ticketrail.v1");
            for (service, method) in
                public.flat_map(|service| service.method.iter().map(move |method| (service, method)))
            {
                generator.methods.push(Method {
                    path: format!("/{}.{}/{}", file.package(), service.name(), method.name()),
                    input: method.input_type().to_owned(),
                    streams: method.client_streaming(),
                });
            }
        }
        // With the cluster's id from an earlier answer, it would rightly shut out all clients.
        generator.methods.retain(|method| !method.path.ends_with("/SealCluster"));
        generator.methods.first().context("expected methods in the descriptions")?;
        Ok(generator)
    }

    fn describe(&mut self, scope: &str, message: &DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        for inner in &message.nested_type {
            self.describe(&name, inner);
        }
        for it in &message.enum_type {
            self.enums.insert(format!("{name}.{}", it.name()), it.value.iter().map(|value| value.number()).collect());
        }
        self.messages.insert(name, message.clone());
    }

    /// The next call.
    pub(crate) fn request(&mut self) -> (Method, Vec<Vec<u8>>) {
        let method = self.methods[self.rng.usize(..self.methods.len())].clone();
        let count = if method.streams { self.rng.usize(1..5) } else { 1 };
        let requests = (0..count).map(|_| self.message(&method.input, 0)).collect();
        (method, requests)
    }

    fn message(&mut self, name: &str, depth: usize) -> Vec<u8> {
        let Some(described) = self.messages.get(name).cloned() else { return Vec::new() };
        // Of each choice one field, as a rule.
        let chosen: Vec<usize> = described
            .oneof_decl
            .iter()
            .enumerate()
            .map(|(choice, _)| {
                let choice = i32::try_from(choice).ok();
                let fields: Vec<_> =
                    (0..described.field.len()).filter(|at| described.field[*at].oneof_index == choice).collect();
                fields[self.rng.usize(..fields.len())]
            })
            .collect();
        let mut bytes = Vec::new();
        for (at, field) in described.field.iter().enumerate() {
            let is_likely = match field.oneof_index {
                Some(_) => chosen.contains(&at) && self.rng.u8(..10) < 8,
                None => self.rng.u8(..10) < 6,
            };
            if !is_likely && self.rng.u8(..100) > 0 {
                continue;
            }
            let count = match field.label() {
                Label::Repeated if self.rng.u16(..1_000) == 0 => 1_100,
                Label::Repeated => self.rng.usize(..4),
                Label::Optional | Label::Required => 1,
            };
            for _ in 0..count {
                self.field(field, depth, &mut bytes);
            }
        }
        bytes
    }

    fn field(&mut self, field: &FieldDescriptorProto, depth: usize, bytes: &mut Vec<u8>) {
        let tag = u32::try_from(field.number()).unwrap_or(1);
        let block = |content: &[u8], bytes: &mut Vec<u8>| {
            encode_key(tag, WireType::LengthDelimited, bytes);
            encode_varint(content.len() as u64, bytes);
            bytes.extend_from_slice(content);
        };
        match field.r#type() {
            Type::Message | Type::Group => {
                let content = if depth < DEPTH { self.message(field.type_name(), depth + 1) } else { Vec::new() };
                block(&content, bytes);
            }
            Type::String | Type::Bytes => {
                let content = self.text();
                block(&content, bytes);
            }
            Type::Fixed64 | Type::Sfixed64 | Type::Double => {
                encode_key(tag, WireType::SixtyFourBit, bytes);
                bytes.extend_from_slice(&self.number().to_le_bytes());
            }
            Type::Fixed32 | Type::Sfixed32 | Type::Float => {
                encode_key(tag, WireType::ThirtyTwoBit, bytes);
                bytes.extend_from_slice(&self.rng.u32(..).to_le_bytes());
            }
            Type::Enum => {
                let known = self.enums.get(field.type_name()).cloned().unwrap_or_default();
                let number = if self.rng.u8(..50) == 0 { 99 } else { *self.rng.choice(&known).unwrap_or(&0) };
                encode_key(tag, WireType::Varint, bytes);
                encode_varint(u64::from(number.unsigned_abs()), bytes);
            }
            Type::Bool => {
                encode_key(tag, WireType::Varint, bytes);
                encode_varint(self.rng.u64(..2), bytes);
            }
            Type::Int64 | Type::Uint64 | Type::Int32 | Type::Uint32 | Type::Sint32 | Type::Sint64 => {
                encode_key(tag, WireType::Varint, bytes);
                encode_varint(self.number(), bytes);
            }
        }
    }

    fn text(&mut self) -> Vec<u8> {
        match self.rng.u8(..100) {
            0 => vec![b'x'; self.rng.usize(..2_000)],
            1 => (0..self.rng.usize(..40)).map(|_| self.rng.u8(..)).collect(),
            2..=39 if !self.texts.is_empty() => self.texts[self.rng.usize(..self.texts.len())].clone(),
            _ => TEXTS[self.rng.usize(..TEXTS.len())].into(),
        }
    }

    fn number(&mut self) -> u64 {
        match self.rng.u8(..10) {
            0..=3 if !self.numbers.is_empty() => self.numbers[self.rng.usize(..self.numbers.len())],
            // Most fields have small numbers, and large ones are refused before anything else is looked at.
            0..=8 => NUMBERS[self.rng.usize(..10)],
            _ => NUMBERS[self.rng.usize(..NUMBERS.len())],
        }
    }

    /// Remembers what a reply says: tokens, ids, sessions and names make the next requests go deeper.
    pub(crate) fn learn(&mut self, mut reply: &[u8]) {
        while !reply.is_empty() {
            let Ok(key) = decode_varint(&mut reply) else { return };
            match key & 7 {
                0 => {
                    let Ok(number) = decode_varint(&mut reply) else { return };
                    let at = self.rng.usize(..LEARNED);
                    replace(&mut self.numbers, at, number);
                }
                2 => {
                    let Ok(length) = decode_varint(&mut reply) else { return };
                    let Some((content, rest)) =
                        usize::try_from(length).ok().and_then(|length| reply.split_at_checked(length))
                    else {
                        return;
                    };
                    reply = rest;
                    let is_forbidden =
                        content.windows(self.forbidden.len()).any(|part| part == self.forbidden.as_bytes());
                    if (1..=64).contains(&content.len()) && !is_forbidden {
                        let at = self.rng.usize(..LEARNED);
                        replace(&mut self.texts, at, content.to_vec());
                    }
                    self.learn(content);
                }
                1 if reply.len() >= 8 => reply = &reply[8..],
                5 if reply.len() >= 4 => reply = &reply[4..],
                _ => return,
            }
        }
    }
}

fn replace<T>(list: &mut Vec<T>, at: usize, new: T) {
    match list.get_mut(at) {
        Some(old) => *old = new,
        None => list.push(new),
    }
}
