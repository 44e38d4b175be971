import { channel } from "node:diagnostics_channel";

/** Gets a message when the program begins to wait for a result or a saga. All bundles of the package share it by its name. */
export const waits = channel("ticketrail:wait");
