// An older node drops the fields that it does not know, and carries out the rest. So the cluster's format is checked first.

import { RefusedError } from "../errors.js";
import { AdminService, ClusterService, CommitService, type CommitRequest, type CommitResponse } from "../wire.js";
import type { Options, Rpc } from "./rpc.js";

/** The format of saga starts with headers or a priority. */
const NEEDED = 10;

interface Start {
  headers: Record<string, string>;
  priority?: number | undefined;
}

/** Refuses a start of which an older node would drop a part. Trace headers may be dropped: no order must fail for its trace. */
export async function checkStart(rpc: Rpc, { headers, priority }: Start, options: Options): Promise<void> {
  const hasHeaders = Object.keys(headers).some((name) => name !== "traceparent" && name !== "tracestate");
  if (rpc.format >= NEEDED || (!hasHeaders && priority === undefined)) return;
  const ask = async () => {
    const method = ClusterService.method.getCluster;
    const format = await rpc.call({ method, request: () => ({}), read: (reply) => reply.entryFormat }, options);
    return (rpc.format = Math.max(rpc.format, format));
  };
  if ((await ask()) >= NEEDED) return;
  // A node reports the format that it has applied, so it may be behind. After a linearizable read, it is not.
  const request = () => ({ namespace: rpc.settings.namespace });
  await rpc.call({ method: AdminService.method.getNamespace, request, read: () => undefined }, options).catch((error) => {
    if (!(error instanceof RefusedError)) throw error;
  });
  const format = await ask();
  if (format >= NEEDED) return;
  const found = format === 0 ? "the server is too old to report a format" : `the cluster uses ${format}`;
  throw new RefusedError(
    `expected format ${NEEDED}, which a start with headers or a priority needs, but ${found}; ` +
      "upgrade all nodes, then run `rail cluster finalize-upgrade`",
    { reason: "UPGRADING", metadata: { needs_format: String(NEEDED) } },
  );
}

/** Sends a commit, if the cluster understands all of it. */
export async function sendCommit(rpc: Rpc, commit: CommitRequest, options: Options): Promise<CommitResponse> {
  for (const { change } of commit.saga) if (change.case === "start") await checkStart(rpc, change.value, options);
  return rpc.write(CommitService.method.commit, commit, (reply) => reply, options);
}
