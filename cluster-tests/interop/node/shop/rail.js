// The clients, and a call that is retried under one request id, so that it takes effect once.

import { Code, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { CommitService } from "./gen/ticketrail/v1/commit_service_pb.js";
import { QueueService } from "./gen/ticketrail/v1/queue_service_pb.js";

const transport = createGrpcTransport({ baseUrl: "http://localhost:50000", pingIntervalMs: 20_000 });
export const queues = createClient(QueueService, transport);
export const commits = createClient(CommitService, transport);
export const bytes = (text) => new TextEncoder().encode(text);
export const text = (bytes) => new TextDecoder().decode(bytes);

const REFUSED = [Code.InvalidArgument, Code.NotFound, Code.AlreadyExists, Code.FailedPrecondition, Code.Unimplemented,
  Code.PermissionDenied, Code.Unauthenticated];

// Retries until the outcome is known, for at most two minutes.
export async function change(call, request, timeoutMs = 10_000) {
  const requestId = { token: crypto.getRandomValues(new Uint8Array(16)), repeat: false };
  const giveUp = Date.now() + 120_000;
  for (;;) {
    try {
      return await call({ ...request, requestId }, { timeoutMs });
    } catch (error) {
      if (REFUSED.includes(error.code) || Date.now() > giveUp) throw error;
      console.error("retrying:", error.message);
      requestId.repeat = true;
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 1_000));
    }
  }
}
