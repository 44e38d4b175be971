export { runHandler, runStep, type Handled, type RunHandlerOptions, type RunStepOptions } from "./testing/run.js";
export { TestServer, type AdvanceOptions, type TestServerOptions } from "./testing/server.js";
