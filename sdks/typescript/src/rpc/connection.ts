import { connect, type ClientHttp2Session } from "node:http2";

import type { Settings } from "../settings.js";
import { now } from "../time.js";
import { exchange, requestHeaders, type Reply, type Request } from "./unary.js";

/** After this much silence, a connection with open calls is pinged. It is dead if the ping takes as long again. */
const PING_MS = 3_000;
/** The same silence for a connection without calls. */
const IDLE_PING_MS = 15_000;

/**
 * One HTTP/2 connection. It never reconnects, and is ready only once the server has spoken, so a caller knows for certain when
 * nothing was sent. It never keeps the process alive: the timer of each call does.
 */
export class Connection {
  /** Rejects if the server was not reached. */
  readonly ready: Promise<void>;
  isReady = false;
  /** When the server last sent anything. */
  heardAt = now();
  readonly #session: ClientHttp2Session;
  #calls = 0;

  constructor(origin: string, tls: Settings["tls"], connectMs: number) {
    // The defaults, a window of 64 KiB and 10 MB of memory, would stall or reset large calls.
    const session = connect(origin, { ...tls, maxSessionMemory: 1024, settings: { initialWindowSize: 2 << 20 } });
    this.#session = session;
    session.unref();
    this.ready = new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.destroy(`no connection within ${connectMs} ms`), connectMs).unref();
      session.on("error", reject);
      session.once("close", () => {
        clearTimeout(timer);
        reject(new Error("the connection was closed"));
      });
      session.once("remoteSettings", () => {
        clearTimeout(timer);
        if (session.destroyed) return;
        session.setLocalWindowSize(8 << 20);
        this.isReady = true;
        this.#keepAlive();
        resolve();
      });
    });
    // All callers may have given up by the time it fails.
    this.ready.catch(() => undefined);
  }

  /** Makes one attempt of a call. */
  call(request: Request): Promise<Reply> {
    const stream = this.#session.request(requestHeaders(request));
    const hear = () => (this.heardAt = now());
    this.#calls++;
    stream.on("close", () => this.#calls--);
    return exchange(stream.on("response", hear).on("data", hear), request);
  }

  get isClosed(): boolean {
    return this.#session.closed || this.#session.destroyed;
  }

  /** Closes the connection once its calls have ended. */
  close(): void {
    if (this.isReady) this.#session.close();
    else this.destroy("the client was closed");
  }

  /** Fails all its calls. */
  destroy(why: string): void {
    this.#session.destroy(new Error(why));
  }

  #keepAlive(): void {
    let isPinging = false;
    let checkedAt = now();
    const timer = setInterval(() => {
      // After a blocked event loop, the answer may be there and not read yet.
      const wasBlocked = now() - checkedAt > PING_MS * 1.5;
      const silence = now() - this.heardAt;
      checkedAt = now();
      if (this.isClosed || wasBlocked || silence < (this.#calls > 0 ? PING_MS : IDLE_PING_MS)) return;
      if (isPinging) return this.destroy("the server did not answer a ping");
      isPinging = true;
      this.#session.ping((error) => {
        isPinging = false;
        if (!error) this.heardAt = now();
      });
    }, PING_MS).unref();
    this.#session.once("close", () => clearInterval(timer));
  }
}
