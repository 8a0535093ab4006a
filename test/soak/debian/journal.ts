/** Shows what the services of a virtual machine have logged. */
import { afterEach } from "vitest";
import type { Machine } from "./machine.ts";

/** Prints the end of the journal, and the sockets that retransmit, after each test of the suite that fails. */
export function explainFailures(machine: () => Machine): void {
  afterEach(async ({ task }) => {
    if (task.result?.state !== "fail") return;
    const journal = "journalctl --unit 'baton-*' --unit keepalived --lines 40 --output short-monotonic --no-hostname";
    // The message follows the stack.
    const shorten = `sed -E 's/,"stack":"[^"]*"//' | cut -c 1-500`;
    const { stdout } = await machine().attempt(
      `{ ${journal}; ss --tcp --numeric --info --oneline | grep backoff; } | ${shorten}`,
    );
    process.stderr.write(`${task.result.errors?.[0]?.message}\n${stdout}`);
  });
}
