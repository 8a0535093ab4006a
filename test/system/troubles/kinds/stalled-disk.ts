/** The host's disk completes no write for a time, and reports no error. */
import { expect } from "vitest";
import { diskTrouble } from "../disk-trouble.ts";
import type { Trouble } from "../trouble.ts";

const frozen = diskTrouble({
  name: "stalled disk",
  error: "the disk does not answer",
  isUnseenByNats: true,
  begin: ({ site, host }) => site.machine(host).disk.stall(),
  end: ({ site, host }) => site.machine(host).disk.thaw(),
});

export const stalledDisk: Trouble = {
  ...frozen,
  async meanwhile(row) {
    // The command must also end on the host whose disk stalls.
    const advice = JSON.stringify((await row.site.status(row.host)).findings);
    expect(advice).toContain("repair that disk");
    expect(advice).not.toMatch(/free space|baton restore|start NATS|start the agent/);
    await frozen.meanwhile?.(row);
  },
};
