/** A drain notices when its old connections stop working. test/soak/drains/alone/stalls.test.ts has all points of the way. */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { points, StallLab } from "../stall-lab.ts";

const count = 12;
const deadPort = 31_000;
const message = "answers are lost between vm-a and vm-b";

describe("a drain in both families", () => {
  let lab: StallLab;

  beforeAll(async () => {
    lab = await StallLab.start("stall");
    await lab.drain([
      { kind: "echo", count, intervalMs: 50 },
      { kind: "push", count: 2, intervalMs: 50, fromPort: deadPort },
    ]);
  });

  afterAll(async () => {
    await lab?.[Symbol.asyncDispose]();
  });

  it("says where the packets are lost until they pass again, although two clients stay dead (R20)", async () => {
    await lab.fixture.nft(
      "client1",
      `table inet dead { chain c { type filter hook input priority 0; tcp dport ${deadPort}-${deadPort + 1} drop; }; }`,
    );
    await lab.expectReported(points["answers between the hosts"], async ([remap]) => {
      expect(remap?.waitingFor[0]).toMatchObject({ what: `to end a stall: ${message}` });
    });
    const script = join(import.meta.dirname, "../stall-events.script.ts");
    const printed = await lab.fixture.exec(
      "coordinator1",
      "timeout",
      "20",
      process.execPath,
      script,
      "10.77.0.21:4222",
      "4",
    );
    const events = printed
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
    for (const id of lab.dual.remaps)
      expect(events.filter(({ remap }) => remap === id)).toMatchObject([
        { event: "remap-stalled", place: "back-to-target", message },
        { event: "remap-stall-ended" },
      ]);
  });

  it("counts connections that time out as lost, and not those that have recovered (R21)", async () => {
    await lab.fixture.exec("vm-a", "sysctl", "-w", "net.ipv4.tcp_retries2=1");
    await lab.untilRemaining(count, 30_000);
    await lab.fixture.exec("vm-a", "sysctl", "-w", "net.ipv4.tcp_retries2=15");
    await lab.client.close(lab.group, "echo");
    for (const { flows, stall, remarks } of await lab.dual.completed()) {
      expect(remarks).toEqual([expect.stringContaining(message)]);
      expect({ ...flows, stall }).toMatchObject({ atSwitch: count + 2, closed: count, lost: 2, stall: undefined });
    }
  });
});
