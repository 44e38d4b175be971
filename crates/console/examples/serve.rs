//! The console alone, before a node that runs already. It builds without RocksDB, so it is the quick way to work on a page:
//!
//! ```text
//! rail dev
//! cargo run -p ticketrail-console --example serve -- 127.0.0.1:50000 127.0.0.1:8090
//! ```

use std::error::Error;

use ticketrail_client::transport::Endpoint;
use ticketrail_console::{Hosting, Login};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let node = arguments.next().unwrap_or_else(|| "127.0.0.1:50000".to_owned());
    let listen = arguments.next().unwrap_or_else(|| "127.0.0.1:8090".to_owned());
    let listener = TcpListener::bind(&listen).await?;
    println!("http://{}", listener.local_addr()?);
    let node = Endpoint::from_shared(format!("http://{node}"))?.connect_lazy();
    axum::serve(listener, ticketrail_console::router(node, Hosting::default(), Login::None)?).await?;
    Ok(())
}
