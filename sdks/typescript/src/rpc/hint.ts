// Leader hints, and the question that shows to which cluster a hinted address leads.

import type { IncomingHttpHeaders } from "node:http2";

import { EmptySchema } from "@bufbuild/protobuf/wkt";
import { ConnectError } from "@connectrpc/connect";

import { originOf, type Settings } from "../settings.js";
import type { Connection } from "./connection.js";
import { isReply } from "./status.js";
import { encodeRequest } from "./unary.js";

/** The header in which a node names the leader. */
const LEADER = "ticketrail-leader";
/** In a reply, the cluster id of the node. In a request, the id that the node must have. */
export const CLUSTER = "ticketrail-cluster";

const HEALTH_CHECK = { parent: { typeName: "grpc.health.v1.Health" }, name: "Check" };
const PROBE_TIMEOUT_MS = 2_000;

export interface Hint {
  /** The leader's origin. */
  leader: string;
  /** The cluster id of the node that names it. Absent if a configured node says that it leads itself. */
  cluster?: string;
}

/** The hint in the metadata of a reply or of an error, if it has a usable one. */
export function hintOf(reply: IncomingHttpHeaders | ConnectError, { tls }: Settings): Hint | undefined {
  const [named, cluster] = [valueOf(reply, LEADER), valueOf(reply, CLUSTER)];
  if (named === "" || cluster === "") return undefined;
  try {
    // Replies name no scheme. A client with TLS must not go on in plaintext, with its token.
    return { leader: originOf(named, tls !== undefined), cluster };
  } catch {
    return undefined;
  }
}

/** Asks a server for its cluster id, without the token. It is empty if the answer has none. Rejects if there is no answer. */
export async function clusterAt(connection: Connection): Promise<string> {
  await connection.ready;
  const request = { method: HEALTH_CHECK, body: encodeRequest(EmptySchema, {}), timeoutMs: PROBE_TIMEOUT_MS };
  try {
    const reply = await connection.call({ ...request, metadata: undefined, signal: undefined });
    return valueOf(reply.headers, CLUSTER);
  } catch (error) {
    if (error instanceof ConnectError && isReply(error)) return valueOf(error, CLUSTER);
    throw error;
  }
}

function valueOf(reply: IncomingHttpHeaders | ConnectError, name: string): string {
  return (reply instanceof ConnectError ? reply.metadata.get(name) : reply[name])?.toString() ?? "";
}
