import { originOf, type Settings } from "../settings.js";
import { now } from "../time.js";
import { Connection } from "./connection.js";

/** The header in which a node names the leader. */
export const LEADER = "ticketrail-leader";
/** How long a node that was dead or silent is avoided, even if it is named as the leader. Any other node forwards calls. */
const AVOID_MS = 10_000;
const CONNECT_MS = 3_000;
/** DNS may still have the old address of a leader that has moved. */
const CONNECT_TO_LEADER_MS = 1_000;

export interface Route {
  origin: string;
  connection: Connection;
}

/** Where calls go: to the leader, as replies name it, or else to the configured addresses in turn. */
export class Routes {
  readonly #settings: Settings;
  readonly #connections = new Map<string, Connection>();
  readonly #avoidedUntil = new Map<string, number>();
  #current: string;
  #turn = 0;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#current = settings.origins[0] ?? "";
  }

  /** The connection to a node: by default, to the one for the next attempt. */
  route(origin: string = this.#current): Route {
    let connection = this.#connections.get(origin);
    if (!connection || connection.isClosed) {
      for (const [other, { isClosed }] of this.#connections) if (isClosed) this.#connections.delete(other);
      const { origins, tls } = this.#settings;
      connection = new Connection(origin, tls, origins.includes(origin) ? CONNECT_MS : CONNECT_TO_LEADER_MS);
      this.#connections.set(origin, connection);
    }
    return { origin, connection };
  }

  /** Follows the leader that a reply names. Returns whether the next attempt goes to another node than `from`. */
  follow(from: string, named: string | null | undefined): boolean {
    if (!named) return false;
    let leader;
    try {
      // Replies name no scheme. A client with TLS must not go on in plaintext, with its token.
      leader = originOf(named, this.#settings.tls !== undefined);
    } catch {
      return false;
    }
    if (leader === from || this.#avoids(leader)) return false;
    this.#current = leader;
    return true;
  }

  /** Sends the next attempts to another node, if there is one. */
  leave(origin: string): void {
    if (this.#current !== origin) return;
    const { origins } = this.#settings;
    const ring = [...origins.slice(this.#turn + 1), ...origins.slice(0, this.#turn + 1)].filter((other) => other !== origin);
    this.#current = ring.find((other) => !this.#avoids(other)) ?? ring[0] ?? origin;
    this.#turn = origins.indexOf(this.#current);
  }

  /** Leaves a node, and does not follow replies back to it for a while. */
  avoid(origin: string): void {
    for (const other of this.#avoidedUntil.keys()) if (!this.#avoids(other)) this.#avoidedUntil.delete(other);
    this.#avoidedUntil.set(origin, now() + AVOID_MS);
    this.leave(origin);
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }

  #avoids(origin: string): boolean {
    return (this.#avoidedUntil.get(origin) ?? 0) > now();
  }
}
