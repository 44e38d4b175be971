//! `together`: calls that are made at the same time.

use std::time::Duration;

use serde_json::{Value, json};
use ticketrail_client::Client;

use crate::calls;
use crate::protocol::{Concurrent, Together, Write, failure, print};

pub(crate) async fn run(client: &Client, Together { calls, times }: Together) -> anyhow::Result<Value> {
    let begin = |(index, Concurrent { write, cancel_ms }): (usize, Concurrent)| {
        let client = client.clone();
        tokio::spawn(async move {
            let patience = cancel_ms.map_or(Duration::MAX, Duration::from_millis);
            let result = match tokio::time::timeout(patience, repeat(&client, write, times.unwrap_or(1))).await {
                Ok(Ok(reply)) => json!({ "ok": reply }),
                Ok(Err(error)) => json!({ "error": failure(&error) }),
                Err(_) => json!({ "cancelled": true }),
            };
            if times.is_none() {
                print(&json!({ "event": "ended", "index": index }));
            }
            result
        })
    };
    let (tasks, mut results) = (calls.into_iter().enumerate().map(begin).collect::<Vec<_>>(), Vec::new());
    for task in tasks {
        results.push(task.await?);
    }
    Ok(json!({ "results": results }))
}

async fn repeat(client: &Client, write: Write, times: u32) -> anyhow::Result<Value> {
    let mut reply = Value::Null;
    for _ in 0..times {
        reply = match write.clone() {
            Write::Send(send) => calls::send(client, send).await?,
            Write::Publish(publish) => calls::publish(client, publish).await?,
            Write::Start(start) => calls::start(client, start).await?,
        };
    }
    Ok(reply)
}
