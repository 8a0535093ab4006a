/** How fast the old holder lets go of many connections, and that pauses and loss make it let go of none. */
import { setTimeout as pass } from "node:timers/promises";
import { expect, it } from "vitest";
import { serverProgram } from "../../../../services/lab/traffic/driver.ts";
import { Lan } from "../../../system/floating/lan.ts";
import { withinMs } from "../../../system/floating/site.ts";
import { Traffic } from "../../../system/floating/traffic.ts";
import { until } from "../../../system/lab-fixture.ts";

const timeout = 300_000;

it("resets a hung server's waiting clients among 10,000 within 4 s", { timeout }, async () => {
  await using lan = new Lan(4);
  await using cleanUp = new AsyncDisposableStack();
  lan.move("lb1");
  lan.start("server", "lb1", process.execPath, serverProgram, "lb1");
  cleanUp.defer(() => lan.kill("server", "SIGKILL"));
  await lan.install();
  await until("the server", withinMs, () => lan.log("server") !== "");
  const client = lan.client("far");
  for (let batch = 0; batch < 10; batch++)
    await client.open({ group: String(batch), kind: "echo", to: lan.address, count: 1_000, timeoutMs: withinMs });
  lan.signal("server", "SIGSTOP");
  lan.move("lb2");
  for (const group of ["0", "1"]) {
    const beganMs = performance.now();
    expect(await client.ping(group)).toMatchObject([{ failures: { reset: 1_000 } }]);
    expect(performance.now() - beganMs).toBeLessThan(4_000);
  }
});

it("keeps all connections through silences of 3 s and 10 s, and 20% loss", { timeout }, async () => {
  await using lan = new Lan(6);
  lan.move("lb1");
  await Promise.all([lan.install(), lan.serve("lb1", { bound: true })]);
  const traffic = new Traffic(lan, { udp: false });
  await traffic.open("old", "lb1");
  lan.move("lb2");
  await pass(2_000);
  for (const [match, lastsMs] of [
    ["", 3_000],
    ["", 10_000],
    ["numgen random mod 5 0", 15_000],
  ] as const) {
    const rules = `iifname to-lb1 ${match} drop; oifname to-lb1 ${match} drop;`;
    lan.sh("switch", `nft 'table bridge fault { chain c { type filter hook forward priority 0; ${rules} }; }'`);
    await pass(lastsMs);
    lan.sh("switch", "nft delete table bridge fault");
    await traffic.expectProgress();
  }
  await traffic.close("old");
  for (const host of lan.hosts) expect((await lan.listed(host)).letGo).toEqual([]);
});
