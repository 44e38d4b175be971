//! The requests that the words of a script stand for.

use std::error::Error;

use goldenscript::ArgumentConsumer;
use ticketrail_core::command::{
    Ack, CloseQueue, CloseSession, Command, Commit, Content, CreateQueue, DeleteNamespace, DeleteQueue, Enqueue,
    Expire, Extend, Failure, InitCluster, OpenSession, Pause, PauseQueue, Publish, PurgeQueue, QueueRef, QueueSettings,
    Receive, RecordChange, Release, Reschedule, Retry, RetryPolicy, SetNamespace, Settle, Target, Tick, Unavailable,
    UpdateQueue, UseFormat, Verdict,
};
use ticketrail_core::reply::PlaceRecord;
use ticketrail_core::{Request, RequestId};

use super::settings::settings;
use super::{
    ScriptRunner, TOKEN_HIGH, audit, dependencies, keys, moment, queue, repeated, singletons, token_number, topics,
};
use crate::words::{MORNING, millis, need};

impl ScriptRunner {
    /// The request that a command of the script stands for.
    pub(super) fn request(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Request, Box<dyn Error>> {
        if name == "token" {
            let token = need(args, "a token")?;
            let token_low = token_number(token).ok_or_else(|| format!("no token {token:?}"))?;
            let name = need(args, "a command")?;
            let id = RequestId { token_high: TOKEN_HIGH, token_low, ..RequestId::default() };
            return Ok(Request::of(id, self.command(name, args)?));
        }
        if name == "by" {
            let (action, note) = audit::note(args)?;
            return Ok(Request { audit: Some(Box::new(note)), ..self.request(&action, args)? });
        }
        if name != "request" {
            return Ok(Request::anonymous(self.command(name, args)?));
        }
        let session = match need(args, "a session")? {
            "s0" => 4_711,
            name => self.session(name)?,
        };
        let seq = need(args, "a request number")?.parse()?;
        let seen_below = args.take_key("seen_below").unwrap_or("0").parse()?;
        let name = need(args, "a command")?;
        let command = self.command(name, args)?;
        Ok(Request::of(RequestId { session, seq, seen_below, ..RequestId::default() }, command))
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        let command = self.unfenced(name, args)?;
        singletons::fenced(command, args)
    }

    fn unfenced(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        if let Some(command) = topics::command(name, args)? {
            return Ok(command);
        }
        if let Some(command) = self.redrive(name, args)? {
            return Ok(command);
        }
        if let Some(command) = dependencies::command(name, args)? {
            return Ok(command);
        }
        if let Some(command) = keys::command(name, args)? {
            return Ok(command);
        }
        Ok(match name {
            "init" => {
                let seed = args.next_pos().unwrap_or("7").parse()?;
                Command::InitCluster(InitCluster { secret: vec![seed; 32].into(), restored_ms: 0 })
            }
            "format" => Command::UseFormat(UseFormat { format: need(args, "a format")?.parse()? }),
            "newest_format" => Command::UseFormat(UseFormat::newest()),
            "record_change" => Command::RecordChange(RecordChange {}),
            "tick" => Command::Tick(Tick {}),
            "session" => {
                let session = match args.take_key("id") {
                    Some(name) => self.session(name)?,
                    None => 1_000 + self.machine.next().index,
                };
                let share = Some(args.take_key("share").unwrap_or("0").parse()?);
                Command::OpenSession(OpenSession { renew: 0, session, share })
            }
            "renew" => {
                let renew = self.session(need(args, "a session")?)?;
                Command::OpenSession(OpenSession { renew, ..OpenSession::default() })
            }
            "end" => Command::CloseSession(CloseSession { session: self.session(need(args, "a session")?)? }),
            "create" => Command::CreateQueue(CreateQueue {
                queue: Some(queue(need(args, "a queue")?)),
                settings: Some(settings(args)?),
            }),
            "update" => Command::UpdateQueue(UpdateQueue {
                queue: Some(queue(need(args, "a queue")?)),
                settings: Some(settings(args)?),
            }),
            "delete" => Command::DeleteQueue(DeleteQueue { queue: Some(queue(need(args, "a queue")?)) }),
            "purge" => Command::PurgeQueue(PurgeQueue { queue: Some(queue(need(args, "a queue")?)) }),
            "pause" => Command::PauseQueue(PauseQueue {
                queue: Some(queue(need(args, "a queue")?)),
                pause: Some(Pause {
                    reason: args.take_key("reason").unwrap_or_default().into(),
                    author: args.take_key("author").unwrap_or_default().into(),
                    until_ms: args.take_key("until").map_or(Ok(0), |until| millis(until).map(|ms| MORNING + ms))?,
                }),
            }),
            "resume" => Command::PauseQueue(PauseQueue { queue: Some(queue(need(args, "a queue")?)), pause: None }),
            "close" => Command::CloseQueue(CloseQueue { queue: Some(queue(need(args, "a queue")?)), closed: true }),
            "reopen" => Command::CloseQueue(CloseQueue { queue: Some(queue(need(args, "a queue")?)), closed: false }),
            "enqueue" => self.enqueue(args)?,
            "receive" => Command::Receive(Receive {
                queues: need(args, "a queue")?.split(',').map(queue).collect(),
                max: args.take_key("max").unwrap_or("1").parse()?,
                max_bytes: args.take_key("bytes").unwrap_or("0").parse()?,
                lease_ms: args.take_key("lease").map_or(Ok(0), millis)?,
                worker: args.take_key("worker").unwrap_or_default().into(),
                auto_ack: args.take_key("auto_ack") == Some("yes"),
                ..Receive::default()
            }),
            "set_namespace" => Command::SetNamespace(SetNamespace {
                namespace: need(args, "a namespace")?.into(),
                auto_create: args.take_key("auto_create").map(|word| word == "yes"),
                // Without a setting none is said, which leaves them as they were; `defaults=none` takes all back.
                defaults: match (args.take_key("defaults"), settings(args)?) {
                    (None, said) if said == QueueSettings::default() => None,
                    (_, said) => Some(said),
                },
            }),
            "delete_namespace" => {
                Command::DeleteNamespace(DeleteNamespace { namespace: need(args, "a namespace")?.into() })
            }
            "cancel" | "reschedule" => self.targets(name, args)?,
            "expire" => {
                let named = self.named_leases(args)?;
                Command::Expire(Expire { leases: if named.is_empty() { self.run_out()? } else { named } })
            }
            "ack" | "retry" | "reject" | "unavailable" | "release" | "extend" => self.settle(name, args)?,
            "commit" => self.commit(args)?,
            "schedule" => self.schedule(args)?,
            "fire" => self.fire()?,
            "singleton" => singletons::command(args)?,
            _ => return Err(format!("no command {name:?}").into()),
        })
    }

    fn enqueue(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        let queues: Vec<QueueRef> = need(args, "a queue")?.split(',').map(queue).collect();
        let blank = blank(args)?;
        let size: usize = args.take_key("size").unwrap_or("0").parse()?;
        let auto_create = args.take_key("auto_create") != Some("no");
        let mut content = Content {
            content_type: args.take_key("content_type").unwrap_or_default().into(),
            r#type: args.take_key("type").unwrap_or_default().into(),
            correlation_id: args.take_key("correlation_id").unwrap_or_default().into(),
            reply_to: args.take_key("reply_to").unwrap_or_default().into(),
            ..Content::default()
        };
        let many_tags: usize = args.take_key("tags").unwrap_or("0").parse()?;
        content.tags = (0..many_tags).map(|n| (format!("tag{n}"), String::new())).collect();
        if let Some(tag) = args.take_key("shop") {
            content.tags.insert("shop".into(), repeated(tag));
        }
        content.headers.extend(keys::seller(args));
        let header: usize = args.take_key("header").unwrap_or("0").parse()?;
        if header > 0 {
            content.headers.insert("trace".into(), "x".repeat(header));
        }
        let mut enqueue = Vec::new();
        while let Some(body) = args.next_pos() {
            let mut body = body.as_bytes().to_vec();
            body.resize(body.len().max(size), b'.');
            let message = Some(Content { body: body.into(), ..content.clone() });
            for queue in 0..queues.len() {
                enqueue.push(Enqueue { queue: queue as u32, message: message.clone(), ..blank.clone() });
            }
        }
        Ok(Command::Commit(Commit { queues, enqueue, auto_create, ..Commit::default() }))
    }

    fn settle(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        let failure = Failure {
            code: args.take_key("code").unwrap_or_default().into(),
            text: match args.take_key("text_bytes") {
                Some(count) => "x".repeat(count.parse()?),
                None => args.take_key("text").unwrap_or_default().into(),
            },
        };
        let verdict = match name {
            "ack" => {
                let mut output = args.take_key("output").unwrap_or_default().as_bytes().to_vec();
                let size: usize = args.take_key("output_bytes").unwrap_or("0").parse()?;
                output.resize(output.len().max(size), b'.');
                Verdict::Ack(Ack { output: output.into() })
            }
            "retry" => {
                let delay_ms = args.take_key("delay").map(millis).transpose()?;
                Verdict::Retry(Retry { failure: Some(failure), delay_ms })
            }
            "reject" => Verdict::Reject(failure),
            "unavailable" => {
                let dependency = args.take_key("dependency").unwrap_or_default().into();
                let delay_ms = args.take_key("delay").map_or(Ok(0), millis)?;
                Verdict::Unavailable(Unavailable { dependency, failure, delay_ms })
            }
            "release" => Verdict::Release(Release::default()),
            _ => Verdict::Extend(Extend {
                overdue: args.take_key("overdue") == Some("yes"),
                lease_ms: args.take_key("lease").map_or(Ok(0), millis)?,
            }),
        };
        let mut settle = Vec::new();
        while let Some(lease) = args.next_pos() {
            settle.push(Settle { token: self.token(lease)?, verdict: Some(verdict.clone()), report: None });
        }
        Ok(Command::Commit(Commit { settle, ..Commit::default() }))
    }

    /// `m1`, or `orders/key`.
    fn target(&self, name: &str) -> Result<Target, Box<dyn Error>> {
        Ok(match name.split_once('/') {
            Some((name, dedup_id)) => Target { queue: Some(queue(name)), dedup_id: dedup_id.into(), id: None },
            None => Target { id: Some(PlaceRecord::from(self.message(name)?.origin)), ..Target::default() },
        })
    }

    fn targets(&self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        let delay_ms = args.take_key("delay").map_or(Ok(0), millis)?;
        let deliver_at_ms = args.take_key("at").map_or(Ok(0), moment)?;
        let mut commit = Commit { atomic: args.take_key("atomic") == Some("yes"), ..Commit::default() };
        while let Some(target) = args.next_pos() {
            let target = self.target(target)?;
            if name == "cancel" {
                commit.cancel.push(target);
            } else {
                commit.reschedule.push(Reschedule { target: Some(target), delay_ms, deliver_at_ms });
            }
        }
        Ok(Command::Commit(commit))
    }

    /// A word for each part, and what it needs: `commit ack m1 enqueue payment "a body"`.
    fn commit(&self, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        let atomic = args.take_key("atomic") != Some("no");
        let auto_create = args.take_key("auto_create") != Some("no");
        let size: usize = args.take_key("size").unwrap_or("0").parse()?;
        let blank = blank(args)?;
        let headers = keys::seller(args).into_iter().collect();
        let content = Content { headers, ..Content::default() };
        let mut commit = Commit { atomic, auto_create, ..Commit::default() };
        while let Some(word) = args.next_pos() {
            let verdict = match word {
                "enqueue" => {
                    let name = queue(need(args, "a queue")?);
                    let known = commit.queues.iter().position(|known| *known == name);
                    let queue = known.unwrap_or(commit.queues.len()) as u32;
                    if known.is_none() {
                        commit.queues.push(name);
                    }
                    let mut body = need(args, "a body")?.as_bytes().to_vec();
                    body.resize(body.len().max(size), b'.');
                    let message = Some(Content { body: body.into(), ..content.clone() });
                    commit.enqueue.push(Enqueue { queue, message, ..blank.clone() });
                    continue;
                }
                "publish" => {
                    let name = topics::topic(need(args, "a topic")?);
                    commit.publish.push(topics::event(&Publish::default(), &name, need(args, "a body")?));
                    continue;
                }
                "cancel" => {
                    commit.cancel.push(self.target(need(args, "a message")?)?);
                    continue;
                }
                "reschedule" => {
                    let target = Some(self.target(need(args, "a message")?)?);
                    let delay_ms = millis(need(args, "a delay")?)?;
                    commit.reschedule.push(Reschedule { target, delay_ms, deliver_at_ms: 0 });
                    continue;
                }
                "ack" => Verdict::Ack(Ack::default()),
                "retry" => Verdict::Retry(Retry::default()),
                "reject" => Verdict::Reject(Failure::default()),
                "release" => Verdict::Release(Release::default()),
                "extend" => Verdict::Extend(Extend::default()),
                _ => return Err(format!("a commit has no {word:?}").into()),
            };
            let token = self.token(need(args, "a lease")?)?;
            commit.settle.push(Settle { token, verdict: Some(verdict), report: None });
        }
        Ok(Command::Commit(commit))
    }
}

/// What an enqueue says of its message, but the message.
pub(super) fn blank(args: &mut ArgumentConsumer<'_>) -> Result<Enqueue, Box<dyn Error>> {
    let retry = RetryPolicy {
        max_attempts: args.take_key("max_attempts").map(str::parse).transpose()?,
        backoff_base_ms: args.take_key("backoff_base").map(millis).transpose()?,
        backoff_cap_ms: args.take_key("backoff_cap").map(millis).transpose()?,
    };
    Ok(Enqueue {
        delay_ms: args.take_key("delay").map_or(Ok(0), millis)?,
        deliver_at_ms: args.take_key("at").map_or(Ok(0), moment)?,
        group: repeated(args.take_key("group").unwrap_or_default()),
        priority: args.take_key("priority").map(str::parse).transpose()?,
        dedup_id: repeated(args.take_key("dedup").unwrap_or_default()),
        ttl_ms: args.take_key("ttl").map_or(Ok(0), millis)?,
        expires_at_ms: args.take_key("expires").map_or(Ok(0), moment)?,
        retry: (retry != RetryPolicy::default()).then_some(retry),
        dead_letter_queue: args.take_key("dead_letter_queue").unwrap_or_default().into(),
        reserve_position: args.take_key("reserve_position").map_or(Ok(false), str::parse)?,
        ..Enqueue::default()
    })
}
