//! Streams 100 orders into a queue, and works on 16 at a time until Ctrl-C. One order cannot be served, and ends in `orders.dlq`.
//! Start `rail dev`, then run this, with a node's address if it is not the default.

use serde::{Deserialize, Serialize};
use ticketrail_client::{Client, Error, NewMessage, Task, TaskError, stop_signal};

#[derive(Serialize, Deserialize)]
struct Order {
    table: u32,
    dish: String,
}

async fn cook(order: Order, task: Task) -> Result<(), TaskError> {
    if order.table == 0 {
        return Err(TaskError::permanent("NO_TABLE", "expected a table from 1 on"));
    }
    println!("{} for table {}, attempt {}", order.dish, order.table, task.failures + 1);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:50000".to_owned());
    let client = Client::builder().address(address).connect()?;
    let orders = client.queue("orders");

    let producer = orders.producer();
    let mut confirms = Vec::new();
    for table in 0..100 {
        confirms.push(producer.send(NewMessage::json(&Order { table, dish: "espresso".to_owned() })?).await?);
    }
    for confirm in confirms {
        confirm.await?;
    }
    producer.close().await?;

    let worked = orders.worker().concurrency(16).run_json(cook, stop_signal()).await?;
    println!("{} done", worked.acked);
    Ok(())
}
