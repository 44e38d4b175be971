// The module on NestJS 11. The shop and the page run it on NestJS 12.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { after, test } from "node:test";

import { Inject, Injectable, Module, Scope, type Provider } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Client, MemoryInbox, PostgresInbox, TaskError, type Task } from "@ticketrail/client";
import { Handle, Step, TicketrailModule, Undo, type TicketrailOptions } from "@ticketrail/client/nestjs";
import { TestServer } from "@ticketrail/client/testing";

import { until } from "./support.js";

const server = await TestServer.start();
after(() => server.stop());

function start(providers: Provider[], options: TicketrailOptions = {}) {
  @Module({ imports: [TicketrailModule.forRoot({ addresses: server.address, env: {}, ...options })], providers })
  class App {}
  return NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
}

test("handlers, steps and undos run with their provider", async (t) => {
  @Injectable()
  class Shop {
    readonly seen: string[] = [];
    constructor(@Inject(Client) readonly client: Client) {}

    @Handle("orders", { decode: "text" })
    async order(id: string) {
      await this.client.saga("order").start(id, id);
    }

    @Step("reserve")
    reserve(id: string) {
      this.seen.push(`reserved ${id}`);
      // It may have had an effect, so the undo asks.
      throw TaskError.retry("LOST", "no answer");
    }

    @Undo("release", { ask: "isReserved" })
    release(id: string) {
      this.seen.push(`released ${id}`);
    }

    isReserved() {
      return this.seen.push("asked") > 0;
    }
  }
  // These make more queues than one participant can have.
  class Others {
    step() {}
  }
  for (let n = 0; n < 16; n++) Step(`other-${n}`)(Others.prototype, "step", {});
  await server.apply(
    "sagas: { order: { deadline: 1h, steps: [{ name: a, queue: reserve, undo: release, retry: { max_attempts: 1 } }] } }",
  );
  const app = await start([Others, Shop, { provide: "alias", useExisting: Shop }, { provide: "nothing", useValue: null }], {
    inbox: new MemoryInbox(),
  });
  t.after(() => app.close());
  await app.get(Client).queue("orders").send("o-1");
  await until("the undo", () => app.get(Shop).seen.length === 3);
  assert.deepEqual(app.get(Shop).seen, ["reserved o-1", "asked", "released o-1"]);
});

test("a shutdown waits for a running handler, and a web process runs none", async () => {
  const states: string[] = [];
  class Slow {
    @Handle("slow")
    async run(_: unknown, task: Task) {
      states.push("began");
      await until("the shutdown", () => states.includes("draining"));
      states.push(task.signal.aborted ? "interrupted" : "ended");
    }
  }
  const web = await start([Slow], { workers: false });
  await web.get(Client).queue("slow").send({});
  await server.advance(0);
  await web.close();
  assert.equal(states.length, 0);
  const app = await start([Slow], { workers: { onState: (state) => states.push(state) } });
  await until("the handler", () => states.includes("began"));
  await app.close();
  assert.deepEqual(states, ["working", "began", "draining", "ended", "stopped"]);
  assert.deepEqual(await server.client().queue("slow").counts(), { ready: 0, delayed: 0, blocked: 0, leased: 0 });
});

test("workers start after all other hooks, and stop before them", async () => {
  const events: string[] = [];
  class Cache {
    onApplicationBootstrap() {
      events.push("ready");
    }
    onModuleDestroy() {
      events.push("closed");
    }
    @Handle("cached")
    run() {}
  }
  const app = await start([Cache], { workers: { onState: (state) => events.push(state) } });
  await app.close();
  assert.deepEqual(events, ["ready", "working", "draining", "stopped", "closed"]);
});

test("a bootstrap hook that waits for a result or a saga starts the workers", async () => {
  await server.apply(
    "queues: { warm: { outcome_retention: 1h } }\nsagas: { warm: { deadline: 1h, steps: [{ name: a, queue: warm }] } }",
  );
  for (const wait of [
    async (client: Client) => client.queue("warm").result(await client.queue("warm").send(1)),
    (client: Client) =>
      client
        .saga("warm")
        .start("w-1", 1)
        .then(() => client.saga("warm").wait("w-1")),
  ]) {
    class Cache {
      constructor(@Inject(Client) readonly client: Client) {}
      async onApplicationBootstrap() {
        assert.ok(await wait(this.client));
      }
      @Handle("warm")
      run() {}
    }
    await (await start([Cache], { startupWaitMs: 120_000 })).close();
  }
});

test("workers wait for bootstrap hooks only for a time, and start once", async () => {
  for (const startupWaitMs of [0, 50]) {
    const events: string[] = [];
    class Cache {
      async onApplicationBootstrap() {
        await until("the worker", () => events.includes("working"));
      }
      @Handle("cached")
      run() {}
    }
    const note = (event: string) => events.push(event);
    await (await start([Cache], { startupWaitMs, logger: { warn: note }, workers: { onState: note } })).close();
    const count = (text: string) => events.filter((event) => event.includes(text)).length;
    assert.deepEqual([count("stopped"), count("startupWaitMs")], [1, startupWaitMs === 0 ? 0 : 1]);
  }
  await assert.rejects(start([], { startupWaitMs: -1 }), /startupWaitMs/);
});

test("a worker comes back after a hang", async (t) => {
  const events: string[] = [];
  class Printer {
    @Handle("printer", { concurrency: 1, timeoutMs: 500 })
    async run() {
      if (events.push("began") === 1) await new Promise(() => undefined);
    }
  }
  const app = await start([Printer], { onError: () => events.push("hung") });
  t.after(() => app.close());
  await app.get(Client).queue("printer").send({});
  await until("the second attempt", () => events.length >= 3);
  assert.deepEqual(events.slice(0, 3), ["began", "hung", "began"]);
});

test("an application whose handlers cannot run does not start", async () => {
  const provider = (decorator: MethodDecorator, scope = Scope.DEFAULT) => {
    @Injectable({ scope })
    class Service {
      @decorator
      run() {}
    }
    return Service;
  };
  const inbox = new MemoryInbox();
  await assert.rejects(start([provider(Handle("q"), Scope.REQUEST)]), /singleton/);
  await assert.rejects(start([provider(Handle("q")), provider(Step("q"))], { inbox }), /one handler for q/);
  await assert.rejects(start([provider(Step("q"))]), /expected an inbox/);
  await assert.rejects(start([provider(Handle("q", { transaction: true }))], { inbox }), /PostgresInbox/);
  await assert.rejects(start([provider(Undo("q", { ask: "typo" }))], { inbox }), /the method typo/);
  const strict = { transaction: true, isolation: "serializable" };
  const pool = { connect: () => assert.fail("it connected"), on: () => undefined };
  const options = { inbox: new PostgresInbox(pool), onError: () => undefined };
  for (const decorator of [Step, Handle])
    await assert.rejects(start([provider(decorator("q", strict))], options), /has no option isolation/);
  await assert.rejects(start([provider(Handle("q", { concurrency: 0 }))], options), /concurrency/);
  await assert.rejects(start([provider(Step("q"))], { ...options, workers: { leaseMs: 1 } }), /leaseMs/);
});

test("it loads from CommonJS, and a worker that is refused ends the process", () => {
  const program = `
    const { Handle, TicketrailModule } = require("@ticketrail/client/nestjs");
    class Service { run() {} }
    Handle("two words")(Service.prototype, "run");
    const app = { module: class App {}, imports: [TicketrailModule.forRoot()], providers: [Service] };
    require("@nestjs/core").NestFactory.createApplicationContext(app, { logger: false });`;
  const flags = ["--no-require-module", "--input-type=commonjs"];
  const options = { env: { TICKETRAIL_ADDR: server.address }, timeout: 60_000, encoding: "utf8" } as const;
  const { status, stderr } = spawnSync(process.execPath, [...flags, "-e", program], options);
  assert.match(stderr, /RefusedError: queue: /);
  assert.equal(status, 1);
});
