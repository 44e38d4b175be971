//! Orders, two workers, and a list of what needs a person, with KubeMQ's SDK for Rust:
//!
//! ```sh
//! cargo new orders && cd orders && cargo add kubemq@1.0.1 serde_json tokio --features tokio/full
//! cp …/docs/examples/kubemq/orders.rs src/main.rs && cargo run -- localhost 50000
//! ```

use std::error::Error;

use kubemq::{KubemqClient, PollRequest, QueueMessageBuilder};
use serde_json::{Value, json};

async fn submit(client: &KubemqClient, order: &Value) -> Result<(), Box<dyn Error>> {
    let message = QueueMessageBuilder::new()
        .channel("orders")
        .body(order.to_string())
        .metadata("order.created")
        .add_tag("customer", order["customer"].as_str().unwrap_or_default())
        .max_receive_count(3)
        .max_receive_queue("orders.review")
        .expiration_seconds(300)
        .build();
    // Without `into_result`, a refusal would look like a success.
    let sent = client.send_queue_message(message).await?.into_result()?;
    println!("submitted {} as {}", id_of(order), sent.message_id);
    Ok(())
}

fn id_of(order: &Value) -> &str {
    order["id"].as_str().unwrap_or_default()
}

/// The work itself. The same order may come twice, so this must recognise its id.
fn carry_out(order: &Value) -> Result<(), String> {
    if order["items"].as_u64().unwrap_or(0) == 0 { Err("there is nothing in it".to_owned()) } else { Ok(()) }
}

/// Works until no order has come for two seconds.
async fn work(client: &KubemqClient, worker: &str) -> Result<(), Box<dyn Error>> {
    let mut receiver = client.new_queue_downstream_receiver().await?;
    loop {
        let request =
            PollRequest { channel: "orders".to_owned(), max_items: 5, wait_timeout_seconds: 2, auto_ack: false };
        let orders = receiver.poll(request).await?.messages;
        if orders.is_empty() {
            return Ok(receiver.close().await?);
        }
        for got in orders {
            // A body that is not JSON is an order without items.
            let order: Value = serde_json::from_slice(&got.message.body).unwrap_or_default();
            let id = id_of(&order);
            match carry_out(&order) {
                Ok(()) => {
                    got.ack().await?;
                    println!("{worker}: {id} is done");
                }
                Err(problem) => {
                    println!("{worker}: {id} failed: {problem}");
                    got.nack().await?;
                }
            }
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, host, port] = args.as_slice() else { return Err("expected a host and a port".into()) };
    let client = KubemqClient::builder().host(host).port(port.parse()?).client_id("orders").build().await?;
    for (id, items) in [("o-1", 3), ("o-2", 0), ("o-3", 1)] {
        submit(&client, &json!({ "id": id, "customer": "alice", "items": items })).await?;
    }
    tokio::try_join!(work(&client, "worker-1"), work(&client, "worker-2"))?;
    for dead in client.receive_queue_messages("orders.review", 10, 1, false).await? {
        println!("needs a person: {}", String::from_utf8_lossy(&dead.body));
    }
    Ok(client.close().await?)
}
