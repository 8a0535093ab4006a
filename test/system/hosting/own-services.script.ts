/** Prints the processors that each of baton's services on this host uses, as JSON, when one of them has worked. */
import { BatonProcesses } from "../../../src/runtime/baton-processes.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

const signal = AbortSignal.timeout(60_000);
const processes = new BatonProcesses(systemClock);
let uses = await processes.sample(signal);
while (!uses.some(({ processors }) => processors > 0)) {
  await systemClock.sleep(200, signal);
  uses = await processes.sample(signal);
}
process.stdout.write(`${JSON.stringify(uses)}\n`);
