import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";

import { Client, MemoryInbox, Participant, PostgresInbox, type ClientOptions } from "@ticketrail/client";

import { resolveSettings } from "../src/settings.js";

const folder = mkdtempSync(join(tmpdir(), "ticketrail-settings-"));
after(() => rmSync(folder, { recursive: true }));
const tokenFile = join(folder, "token");
writeFileSync(tokenFile, "\ufeffsesame\r\n");

test("settings come from the environment, unless the code gives them", () => {
  const env = { TICKETRAIL_ADDR: "a:1, b,[::1]", TICKETRAIL_NAMESPACE: "shop", TICKETRAIL_TOKEN_FILE: tokenFile };
  const { origins, namespace, token } = resolveSettings({ env });
  assert.deepEqual([origins, namespace, token], [["http://a:1", "http://b:50000", "http://[::1]:50000"], "shop", "sesame"]);
  const given = resolveSettings({ env, addresses: ["https://c:2", "d:3"], namespace: "own", token: "key" });
  assert.deepEqual([given.origins, given.namespace, given.token], [["https://c:2", "https://d:3"], "own", "key"]);
});

test("hints are followed unless they are turned off", () => {
  const follows = (value: string, followHints?: boolean) =>
    resolveSettings({ env: { TICKETRAIL_FOLLOW_HINTS: value }, followHints }).followHints;
  assert.deepEqual(
    ["TRUE", "1", "False", "0"].map((value) => follows(value)),
    [true, true, false, false],
  );
  assert.deepEqual([follows("true", false), follows("false", true)], [false, true]);
});

test("a bad setting is refused at once", () => {
  const cases: [ClientOptions, RegExp][] = [
    [{ addresses: [] }, /at least one address/],
    [{ addresses: "a:port" }, /expected an address/],
    [{ addresses: "ftp://a:1" }, /expected an address/],
    [{ addresses: "http://user:sesame@a:1" }, /but got "http:\/\/…@a:1"/],
    [{ addresses: "https://a:1,http://b:1" }, /unencrypted/],
    [{ caFile: join(folder, "missing") }, /expected a CA file/],
    [{ caFile: tokenFile }, /in PEM/],
    [{ certFile: tokenFile }, /together with its key/],
    [{ token: "open\nsesame" }, /token of one line of printable ASCII, but it has a line end or other characters$/],
    [{ env: { TICKETRAIL_FOLLOW_HINTS: "no" } }, /in TICKETRAIL_FOLLOW_HINTS, but got "no"/],
    [{ followHints: "false" as unknown as boolean }, /expected a boolean as followHints/],
    [{ timeoutMs: 300_001 }, /expected timeoutMs from 1 to 300000/],
  ];
  for (const [options, message] of cases)
    assert.throws(() => new Client({ env: {}, ...options }), { name: "ConfigError", message });
});

test("an empty setting or variable is refused, and none turns one off", () => {
  for (const name of ["ADDR", "NAMESPACE", "TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY", "FOLLOW_HINTS"]) {
    assert.throws(() => new Client({ env: { [`TICKETRAIL_${name}`]: "" } }), new RegExp(`TICKETRAIL_${name} is empty; `));
  }
  for (const name of ["addresses", "namespace", "token", "tokenFile", "tokenProvider", "caFile", "certFile", "keyFile"]) {
    assert.throws(() => new Client({ env: {}, [name]: "" }), new RegExp(`${name} is empty; `));
    assert.throws(() => new Client({ env: {}, [name]: null }), new RegExp(`${name} is null; `));
  }
  const env = {
    TICKETRAIL_TOKEN: "inherited",
    TICKETRAIL_TLS_CA: "none",
    TICKETRAIL_TLS_CERT: "none",
    TICKETRAIL_TLS_KEY: "none",
  };
  const { token, tls } = resolveSettings({ env, token: "none" });
  assert.deepEqual([token, tls], [undefined, undefined]);
});

test("logging a client does not show its token", () => {
  const client = new Client({ env: {}, addresses: "a:1", token: "sesame" });
  const all = [client, client.queue("q"), client.topic("t"), client.saga("s"), new Participant(client, new MemoryInbox())];
  assert.doesNotMatch(inspect(all, { depth: null, showHidden: true }), /sesame/);
});

test("the table and the version are those of the workspace", () => {
  assert.equal(PostgresInbox.schema, readFileSync("../../crates/client/src/saga/inbox/postgres.sql", "utf8"));
  const version = /^version = "(.*)"$/m.exec(readFileSync("../../Cargo.toml", "utf8"))?.[1];
  assert.equal((JSON.parse(readFileSync("package.json", "utf8")) as { version: string }).version, version);
  assert.ok(readFileSync("README.md", "utf8").includes(`ticketrail-client-${version}.tgz`));
});
