//! What one case has to itself: a namespace, a proxy, and a folder.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use crate::driver::{Driver, Sdk};
use crate::judge::Judge;
use crate::proxy::Proxy;
use crate::world::{SDK_TOKEN, World};

/// How many lines of the drivers' stderr a failure shows.
const LOG_LINES: usize = 20;

pub(crate) struct Stage<'a> {
    pub(crate) world: &'a World,
    pub(crate) judge: Judge<'a>,
    pub(crate) proxy: Proxy,
    sdk: &'a Sdk,
    /// The SDK that undoes the steps of this one.
    pub(crate) partner: &'a Sdk,
    dir: PathBuf,
}

/// A file that handlers wait for.
pub(crate) struct Gate(pub(crate) PathBuf);

impl Gate {
    pub(crate) fn open(&self) -> anyhow::Result<()> {
        Ok(fs::write(&self.0, "")?)
    }
}

impl<'a> Stage<'a> {
    pub(crate) fn new(world: &'a World, case: &str, sdk: &'a Sdk, partner: &'a Sdk) -> anyhow::Result<Self> {
        let namespace = format!("{}-{case}", sdk.name);
        let dir = world.dir.path().join(&namespace);
        fs::create_dir(&dir)?;
        let judge = Judge { nodes: &world.direct, namespace };
        Ok(Self { world, judge, proxy: Proxy::start(world)?, sdk, partner, dir })
    }

    /// The lease where a case waits for one to end.
    pub(crate) fn lease(&self) -> Duration {
        self.world.lease
    }

    pub(crate) fn lease_ms(&self) -> u128 {
        self.lease().as_millis()
    }

    pub(crate) fn gate(&self, name: &str) -> Gate {
        Gate(self.file(name))
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// A driver that is connected through the proxy.
    pub(crate) fn driver(&self) -> anyhow::Result<Driver> {
        self.driver_of(self.sdk, json!({}))
    }

    /// The same with other fields in `connect`; one that is `null` is left out.
    pub(crate) fn driver_with(&self, other: Value) -> anyhow::Result<Driver> {
        self.driver_of(self.sdk, other)
    }

    pub(crate) fn driver_of(&self, sdk: &Sdk, other: Value) -> anyhow::Result<Driver> {
        self.connected(sdk, &[], other)
    }

    /// As [`Stage::driver_with`], with these variables in its environment.
    pub(crate) fn driver_with_variables(&self, variables: &[(&str, PathBuf)], other: Value) -> anyhow::Result<Driver> {
        self.connected(self.sdk, variables, other)
    }

    /// A driver with a client certificate instead of a token. It goes around the proxy, which would end its TLS.
    pub(crate) fn driver_with_certificate(&self) -> anyhow::Result<Driver> {
        let file = |name| self.world.dir.path().join(name);
        let variables = [("TICKETRAIL_TLS_CERT", file("client.pem")), ("TICKETRAIL_TLS_KEY", file("client.key"))];
        let nodes: Vec<_> = self.world.nodes.iter().map(|node| format!("https://{node}")).collect();
        self.connected(self.sdk, &variables, json!({"addresses": nodes, "token": null}))
    }

    fn connected(&self, sdk: &Sdk, variables: &[(&str, PathBuf)], other: Value) -> anyhow::Result<Driver> {
        let driver = Driver::start(sdk, variables, &self.dir.join("stderr"))?;
        let connect = json!({
            "do": "connect",
            "addresses": self.proxy.addresses(),
            "namespace": self.judge.namespace,
            "token": SDK_TOKEN,
            "ca_file": self.world.ca_file(),
        });
        driver.ask(with(connect, other))?;
        Ok(driver)
    }

    /// A driver that has been given `command`: `work` or `participate`.
    pub(crate) fn worker(&self, command: Value) -> anyhow::Result<Driver> {
        let driver = self.driver()?;
        driver.ask(command)?;
        Ok(driver)
    }

    /// What the drivers have logged.
    pub(crate) fn whole_log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.file("stderr")).unwrap_or_default()).into_owned()
    }

    /// The end of that.
    pub(crate) fn log(&self) -> String {
        let log = self.whole_log();
        let lines: Vec<String> = log.lines().map(|line| line.chars().take(300).collect()).collect();
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    }
}

/// The object `base` with the fields of `other`, but without those that are `null`.
pub(crate) fn with(mut base: Value, other: Value) -> Value {
    if let (Some(fields), Value::Object(other)) = (base.as_object_mut(), other) {
        fields.extend(other);
        fields.retain(|_, value| !value.is_null());
    }
    base
}
