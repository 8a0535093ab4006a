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

it("a backup finds the master's IPv6 address for an IPv4 instance that has both families (Z31)", async () => {
  await using lan = new Lan(4);
  for (const [host, priority, own] of [
    ["lb1", 150, "fd00::11"],
    ["lb2", 100, "fd00::12"],
  ] as const) {
    lan.sh(host, `sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0 && ip address add ${own}/64 dev eth0 nodad`);
    lan.startKeepalived(host, priority, "virtual_ipaddress_excluded {\n fd00::100/64\n }");
  }
  await lan.untilHeldBy("lb1");
  const { stdout, stderr } = await lan.floating("lb2", "init", "--yes");
  expect(stdout, stderr).toMatch(/^fd00::100 +pair +fd00::11 /m);
  const [, command = ""] = /Run this on .*: baton floating (.*)/.exec(stdout) ?? [];
  expect(command.split(/[ ,]/).sort()).toEqual(["--peer", lan.own("lb2"), "fd00::12", "init"]);
  expect(await lan.floating("lb1", ...command.split(" "), "--yes")).toMatchObject({ code: 0 });
});

it("with auth_type AH, both hosts say that baton finds no master and refuses a drain (Z31)", async () => {
  await using lan = new Lan(4);
  const signed = "authentication {\n auth_type AH\n auth_pass secret\n }";
  lan.startKeepalived("lb1", 150, signed);
  lan.startKeepalived("lb2", 100, signed);
  await lan.untilHeldBy("lb1");
  for (const host of lan.hosts)
    expect(await lan.floating(host, "init", "--yes")).toMatchObject(
      failure(2, /auth_type AH.*refuses a drain.*can't find the master.*auth_type PASS/s),
    );
});
