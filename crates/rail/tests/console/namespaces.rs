//! The first page of a cluster with several namespaces.

use ticketrail_client::DependencySettings;
use ticketrail_poll::until_async;

use crate::sagas::says;
use crate::site::Site;

#[tokio::test]
async fn the_first_page_shows_the_trouble_of_a_namespace_without_a_queue() {
    let site = Site::open().await;
    let gateway = site.client.in_namespace("shop").dependency("gateway");
    gateway.put(DependencySettings::default()).await.expect("stored");
    gateway.open("INC-42", "kim").await.expect("open");
    until_async("trouble", async || site.get("/").await.1.contains("1 dependency is not available")).await;
    says(&site.get("/").await.1, &["In the namespace <a href=\"/?namespace=shop\">shop</a>"]);
    says(&site.get("/?namespace=shop").await.1, &["INC-42", "rail work orders -n shop"]);
    gateway.close("over", "kim").await.expect("closed");
    until_async("calm", async || site.get("/").await.1.contains("This covers every namespace")).await;
}
