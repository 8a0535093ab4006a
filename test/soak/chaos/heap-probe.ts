/** The services of a chaos run load this file first. At SIGURG a service collects its garbage, and logs the size of its heap. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

process.on("SIGURG", () => {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc(); gc()");
  const { heapUsed, external } = process.memoryUsage();
  process.stderr.write(`${JSON.stringify({ probedHeapBytes: heapUsed + external })}\n`);
});
