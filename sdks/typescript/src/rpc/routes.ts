import type { Settings } from "../settings.js";
import { now } from "../time.js";
import { Connection } from "./connection.js";
import { clusterAt, type Hint } from "./hint.js";

/** How long a node that was dead or silent is avoided, even if it is named as the leader. Any other node forwards calls. */
const AVOID_MS = 10_000;
const CONNECT_MS = 3_000;
/** DNS may still have the old address of a leader that has moved. */
const CONNECT_TO_LEADER_MS = 1_000;

export interface Route {
  origin: string;
  connection: Connection;
  /** The id that a hinted address has shown over this connection. Absent for a configured address. */
  cluster?: string;
}

/**
 * Where calls go: to the leader, as replies name it, or else to the configured addresses in turn. From where the client stands, the
 * leader's address may lead to another cluster, so an address that is not configured must first show the cluster's id.
 */
export class Routes {
  readonly #settings: Settings;
  readonly #onOtherCluster: (warning: string) => void;
  /** The connections that may get requests. */
  readonly #routes = new Map<string, Route>();
  readonly #probing = new Map<string, Connection>();
  /** Until when an address that has shown another id is not probed again. */
  readonly #foreignUntil = new Map<string, number>();
  readonly #avoidedUntil = new Map<string, number>();
  #current: string;
  #turn = 0;

  constructor(settings: Settings, onOtherCluster: (warning: string) => void) {
    this.#settings = settings;
    this.#onOtherCluster = onOtherCluster;
    this.#current = settings.origins[0] ?? "";
  }

  /** The route of the next attempt. A hinted address is left when its connection has closed: the proof held only for that. */
  route(): Route {
    const open = this.#open(this.#current);
    if (open) return open;
    if (!this.#settings.origins.includes(this.#current)) this.leave(this.#current);
    return this.configured(this.#current);
  }

  /** The route to one of the configured addresses. */
  configured(origin: string): Route {
    return this.#open(origin) ?? this.#add({ origin, connection: new Connection(origin, this.#settings.tls, CONNECT_MS) });
  }

  /** Follows the hint in a reply of `from`. Returns whether the next attempt goes to that leader already. */
  follow(from: Route, hint: Hint | undefined): boolean {
    if (!hint || !this.#settings.followHints) return false;
    const { leader, cluster } = hint;
    // Only a configured address may bring in a new cluster id.
    if (from.cluster !== undefined && from.cluster !== cluster) return false;
    if (leader === from.origin || this.#avoids(leader)) return false;
    if (!this.#settings.origins.includes(leader)) {
      if (cluster === undefined || this.#probing.has(leader) || (this.#foreignUntil.get(leader) ?? 0) > now()) return false;
      const proven = this.#open(leader);
      if (proven?.cluster !== cluster) {
        proven?.connection.close();
        void this.#probe(leader, cluster);
        return false;
      }
    }
    this.#current = leader;
    return true;
  }

  /** Avoids the node at `slow` if the node `asked` names another leader. Returns whether it does. */
  replace(slow: string, asked: Route, hint: Hint): boolean {
    if (hint.leader === slow || this.#avoids(hint.leader)) return false;
    if (!this.follow(asked, hint)) {
      // The node that has answered leads, or forwards calls while the hint is not followed.
      if (this.#avoids(asked.origin)) return false;
      this.#current = asked.origin;
    }
    this.avoid(slow);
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

  /** A node is sealed. The successor's nodes were unreachable a moment ago, and may serve now. */
  avoidNone(): void {
    this.#avoidedUntil.clear();
  }

  close(): void {
    for (const { connection } of this.#routes.values()) connection.close();
    for (const connection of this.#probing.values()) connection.destroy("the client was closed");
    this.#routes.clear();
    this.#probing.clear();
  }

  #open(origin: string): Route | undefined {
    const route = this.#routes.get(origin);
    return route?.connection.isClosed ? undefined : route;
  }

  #add(route: Route): Route {
    for (const [origin, { connection }] of this.#routes) if (connection.isClosed) this.#routes.delete(origin);
    this.#routes.set(route.origin, route);
    return route;
  }

  /** Goes to a hinted address once it has shown the id `cluster`. No call waits for that. */
  async #probe(origin: string, cluster: string): Promise<void> {
    const connection = new Connection(origin, this.#settings.tls, CONNECT_TO_LEADER_MS);
    this.#probing.set(origin, connection);
    const found = await clusterAt(connection).catch(() => undefined);
    if (this.#probing.get(origin) !== connection) return;
    this.#probing.delete(origin);
    if (found === cluster) {
      this.#add({ origin, connection, cluster });
      if (!this.#avoids(origin)) this.#current = origin;
      return;
    }
    connection.destroy("the address has not shown the cluster's id");
    if (found === undefined) return this.avoid(origin);
    for (const [other, until] of this.#foreignUntil) if (until <= now()) this.#foreignUntil.delete(other);
    this.#foreignUntil.set(origin, now() + AVOID_MS);
    const expected = `expected the cluster ${cluster} at the leader's address ${origin}`;
    const shown = found === "" ? "no cluster id" : `the cluster ${found}`;
    this.#onOtherCluster(`${expected}, but found ${shown}; calls stay with the configured addresses`);
  }

  #avoids(origin: string): boolean {
    return (this.#avoidedUntil.get(origin) ?? 0) > now();
  }
}
