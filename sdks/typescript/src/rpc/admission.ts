import type { RefusedError } from "../errors.js";
import type { Token } from "./credentials.js";

/** Whether the server has let a worker in. From then on, the worker waits out a token that is late. */
export class Admission {
  isAdmitted = false;
  #hasWarned = false;
  #denied: Token | undefined;

  constructor(private readonly warn: (text: string) => void) {}

  onAccepted(): void {
    if (this.#hasWarned) this.warn("the worker's token is accepted again");
    this.isAdmitted = true;
    this.#hasWarned = false;
    this.#denied = undefined;
  }

  outlasts(refusal: RefusedError, token: Token, isLatest: boolean): boolean {
    if (refusal.reason === "PERMISSION_DENIED") {
      // That also ends a long poll whose token was revoked meanwhile. A repeat tells that from a missing permission.
      const isFirst = token !== this.#denied;
      this.isAdmitted = true;
      this.#denied = token;
      return isFirst;
    }
    if (this.isAdmitted && isLatest && !this.#hasWarned) {
      this.#hasWarned = true;
      this.warn(`the worker's token is refused, so it waits for a new one: ${refusal.message}`);
    }
    return this.isAdmitted;
  }
}
