// Runs one of QuickCart's workers. Start reading at store.ts; crates/quickcart/README.md describes the shop.

import { Client, PostgresInbox } from "@ticketrail/client";
import { Pool } from "pg";

import { Company } from "./company.js";
import { Desk } from "./desk.js";
import { runNotification } from "./notification.js";
import { runStore } from "./store.js";

async function main(worker: "store" | "notification"): Promise<void> {
  const { QUICKCART_DIR: dir = "quickcart-data", QUICKCART_DATABASE_URL: url, QUICKCART_STEERED: steered } = process.env;
  if (!url) throw new Error("expected a postgresql:// URL in QUICKCART_DATABASE_URL, but there is none");
  const desk = new Desk(dir, worker);
  if (steered) desk.followStdin();

  const client = new Client();
  const pool = new Pool({ connectionString: url });
  try {
    const inbox = new PostgresInbox(pool);
    await inbox.createTable();
    if (worker === "store") await runStore(client, inbox, new Company(dir, "store"), desk);
    else await runNotification(client, inbox, new Company(dir, "mail"), desk);
  } finally {
    await pool.end();
  }
}

const worker = process.argv[2];
if (process.argv.length === 3 && (worker === "store" || worker === "notification")) {
  main(worker).catch((error: unknown) => {
    console.error(String(error));
    process.exitCode = 1;
  });
} else {
  console.error("usage: quickcart store|notification");
  process.exitCode = 2;
}
