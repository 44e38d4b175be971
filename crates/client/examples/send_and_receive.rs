//! Sends a message, receives it, and acks it. Start `rail dev`, then run this, with a node's address if it is not the default.

use std::time::Duration;

use ticketrail_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:50000".to_owned());
    let client = Client::builder().address(address).connect()?;
    let bookings = client.queue("bookings");

    let sent = bookings.send("one table for two").tag("customer", "alice").await?;
    println!("sent {}", sent.message_id);

    // A message that is not acked within its lease is delivered again.
    let received = bookings.receive().max(16).wait(Duration::from_secs(5)).lease(Duration::from_secs(30)).await?;
    for delivery in received.deliveries {
        println!("received {}", String::from_utf8_lossy(&delivery.message.body));
        delivery.ack().await?;
    }
    Ok(())
}
