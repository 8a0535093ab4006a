/** An unchanged keepalived moves a floating address under live connections, without baton and with it. */
import { describe, it } from "vitest";
import { expectKeptInEveryMove, started } from "../floating/keepalived-moves.ts";
import { Lan } from "../floating/lan.ts";

describe("when keepalived moves an address", { timeout: 180_000 }, () => {
  it("its connections are reset without baton", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan, { baton: false });
    for (const host of lan.hosts) lan.sh(host, "nft delete table inet firewall");
    await lan.kill("keepalived-lb1", "SIGTERM");
    await traffic.expectReset("old");
  });

  it("connections over IPv4 survive a stop, preemption, a priority and a track script (Z2)", () =>
    expectKeptInEveryMove(4));
});
