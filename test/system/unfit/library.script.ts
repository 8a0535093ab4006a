/** A program that drains or resumes a host with `baton/client`. It takes the arguments of the two commands that the table uses. */
import { parseArgs } from "node:util";
import { parseDuration } from "../../../src/core/api/duration.ts";
import type { DrainHostRequest } from "../../../src/core/api/maintenance.ts";
import { BatonClient, CallFailed } from "../../../src/sdk/client/client.ts";

const word = { type: "string" } as const;
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    to: word,
    deadline: word,
    "on-deadline": word,
    ignore: word,
    "dry-run": { type: "boolean" },
  },
});
const [step, instance] = positionals;
const request = {
  instance,
  to: values.to?.split(","),
  deadlineMs: values.deadline && parseDuration(values.deadline),
  onDeadline: values["on-deadline"],
  ignore: values.ignore?.split(","),
  dryRun: values["dry-run"],
} as DrainHostRequest;

const client = new BatonClient();
try {
  const { notices } = await (step === "drain" ? client.drainHost(request) : client.resumeHost(request));
  console.log(notices.join("\n"));
} catch (error) {
  if (!(error instanceof CallFailed)) throw error;
  console.log(`cause: ${error.received.cause}\n${error.message}\nnext: ${error.received.details["next"]}`);
  process.exitCode = 1;
} finally {
  client.close();
}
