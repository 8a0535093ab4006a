/** `baton floating init` without `--peer` and `unicast_peer`. floating-init.test.ts has VRRP 2. */
import { expect, it } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { failure } from "./draining.ts";
import { Lan } from "./lan.ts";

it.each([6, ...inSoak(4)] as const)(
  "a backup finds its master in IPv%i with VRRP 3, and prints the master's command (Z31)",
  async (family) => {
    await using lan = new Lan(family);
    lan.startKeepalived("lb1", 150, "version 3");
    lan.startKeepalived("lb2", 100, "version 3");
    await lan.untilHeldBy("lb1");
    expect(await lan.floating("lb1", "init", "--yes")).toMatchObject(failure(2, /is the master.*on the backup first/s));
    const { stdout, stderr } = await lan.floating("lb2", "init", "--yes");
    expect(stdout, stderr).toMatch(new RegExp(`pair +${lan.own("lb1")} `));
    const [, command = ""] = /Run this on .*: baton floating (.*)/.exec(stdout) ?? [];
    expect(command).toBe(`init --peer ${lan.own("lb2")}`);
    expect(await lan.floating("lb1", ...command.split(" "), "--yes")).toMatchObject({ code: 0 });
  },
);
