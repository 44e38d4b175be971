// Measures sagas of three empty steps, which this process both starts and serves. It prints the result as a line of JSON.

import { measure, type RunSaga } from "./measure.js";
import { restate } from "./restate.js";
import { ticketrail } from "./ticketrail.js";

function usage(): never {
  console.error("usage: saga-bench ticketrail ADDRESS SECONDS | restate INGRESS_URL ADMIN_URL SECONDS");
  process.exit(2);
}

async function connect([system, address, adminUrl, ...rest]: string[]): Promise<RunSaga> {
  if (system === "ticketrail" && address && !adminUrl) return ticketrail(address);
  if (system === "restate" && address && adminUrl && rest.length === 0) return restate(address, adminUrl);
  usage();
}

async function main(args: string[]): Promise<void> {
  const seconds = Number(args.at(-1));
  if (!Number.isFinite(seconds) || seconds <= 0) usage();
  const result = await measure(await connect(args.slice(0, -1)), seconds);
  process.stdout.write(`${JSON.stringify(result)}\n`, () => process.exit(0));
}

await main(process.argv.slice(2));
