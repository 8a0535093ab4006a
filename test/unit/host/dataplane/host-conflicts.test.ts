import { describe, expect, test } from "vitest";
import { parsePrefix } from "../../../../src/core/flow/address.ts";
import {
  divertingRules,
  droppingChains,
  firewallText,
} from "../../../../src/host/dataplane/diagnosis/host-conflicts.ts";
import { defaultMarkMask, markLayout } from "../../../../src/host/dataplane/nft/mark.ts";

const marks = markLayout(defaultMarkMask) ?? { mask: 0, shift: 0 };
/** As iproute2 6.1 prints them. */
const local = { priority: 0, src: "all", table: "local" };
const main = { priority: 32766, src: "all", table: "main" };

describe("routing rules", () => {
  test("that select a table by source address before baton's are named with the command that moves them", () => {
    const uplink = { priority: 100, src: "10.77.0.11", table: "200" };
    const [conflict, ...others] = divertingRules([local, uplink, main], 7_000);
    expect(others).toEqual([]);
    expect(conflict?.found).toContain("routing rule 100 (from 10.77.0.11 lookup 200) comes before baton's");
    expect(conflict?.remedy).toBe(
      "ip rule add priority 7100 from 10.77.0.11 lookup 200 && ip rule del priority 100 from 10.77.0.11 lookup 200",
    );
  });

  test("that come later, are baton's own, or match only other marks are no conflict", () => {
    const rules = [
      local,
      { priority: 10, src: "all", fwmark: "0x1", table: "7001", protocol: "183" },
      { priority: 5_210, src: "all", fwmark: "0x80000", fwmask: "0xff0000", table: "main" },
      { priority: 8_000, src: "10.77.0.0", srclen: 24, table: "200" },
      main,
    ];
    expect(divertingRules(rules, 7_000)).toEqual([]);
  });
});

const chain = (family: string, table: string, name: string, policy: string) => ({
  chain: { family, table, name, type: "filter", hook: "forward", prio: 0, policy },
});
const rule = (family: string, table: string, name: string, ...expr: object[]) => ({
  rule: { family, table, chain: name, expr },
});
const fabric = ["10.77.0.0/24", "fd77::/64"].flatMap((text) => parsePrefix(text) ?? []);
const forwardDrop = chain("ip", "filter", "FORWARD", "drop");
const marked = { kind: "marked", marks, devices: ["eth0"], fabric } as const;
const between = { kind: "between", devices: ["eth0", "eth1"], fabric } as const;

describe("chains that drop forwarded packets", () => {
  test("are named with a command for each kind of host", () => {
    const ruleset = { nftables: [{ metainfo: {} }, forwardDrop, chain("inet", "fw", "fwd", "drop")] };
    expect(droppingChains(ruleset, marked).map(({ remedy }) => remedy)).toEqual([
      "iptables -I FORWARD -m mark ! --mark 0/0x0fff0000 -j ACCEPT",
      "nft insert rule inet fw fwd meta mark and 0x0fff0000 != 0 accept",
    ]);
    expect(droppingChains(ruleset, between).map(({ remedy }) => remedy)).toEqual([
      "iptables -A FORWARD -i eth0 -o eth1 -m conntrack --ctstate UNTRACKED -j ACCEPT && iptables -A FORWARD -i eth1 -o eth0 -m conntrack --ctstate UNTRACKED -j ACCEPT",
      "nft add rule inet fw fwd iifname eth0 oifname eth1 ct state untracked accept && nft add rule inet fw fwd iifname eth1 oifname eth0 ct state untracked accept",
    ]);
  });

  test("are mended with ufw on a gateway that has it", () => {
    const ufw = [forwardDrop, { chain: { family: "ip", table: "filter", name: "ufw-user-forward" } }];
    expect(
      droppingChains({ nftables: ufw }, { ...between, fabric: fabric.slice(0, 1) }).map(({ remedy }) => remedy),
    ).toEqual([
      "ufw route allow in on eth0 out on eth1 to 10.77.0.0/24 && ufw route allow in on eth1 out on eth0 from 10.77.0.0/24",
    ]);
    const devices = between.devices.map((right) => ({ match: { right } }));
    const allowed = rule("ip", "filter", "ufw-user-forward", ...devices, { accept: null });
    expect(droppingChains({ nftables: [...ufw, allowed] }, between)).toEqual([]);
  });

  test("include those that end with a rule that rejects everything", () => {
    const reject = rule("inet", "firewalld", "filter_FORWARD", { counter: {} }, { reject: { type: "icmpx" } });
    const ruleset = { nftables: [chain("inet", "firewalld", "filter_FORWARD", "accept"), reject] };
    expect(droppingChains(ruleset, marked)).toHaveLength(1);
  });

  test("keep a gateway's bans before the advised rule, and its final rule behind it", () => {
    const remedy = (...place: [string, string, string]) => {
      const ban = rule(...place, { match: {} }, { drop: null });
      const final = { rule: { ...rule(...place, { drop: null }).rule, handle: 7 } };
      return droppingChains({ nftables: [chain(...place, "accept"), ban, final] }, between)[0]?.remedy;
    };
    expect(remedy("inet", "fw", "fwd")).toMatch(/^nft insert rule inet fw fwd position 7 iifname/);
    expect(remedy("ip", "filter", "FORWARD")).toMatch(/^iptables -I FORWARD 2 -i/);
  });

  test("of firewalld are mended with a policy, which must have every prefix of the fabric", () => {
    const name = "filter_FWD_baton";
    const policy = [
      { chain: { name } },
      rule("inet", "firewalld", "filter_FORWARD_POLICIES", { jump: { target: name } }),
    ];
    const accept = (addr: string) =>
      rule("inet", "firewalld", `${name}_allow`, { match: { right: { prefix: { addr } } } });
    const remedies = (...more: object[]) =>
      droppingChains({ nftables: [chain("inet", "firewalld", "filter_FORWARD", "drop"), ...more] }, between).map(
        ({ remedy }) => remedy,
      );
    expect(remedies()).toEqual([expect.stringMatching(/^for device in eth0 eth1; .* --new-policy baton .*--reload$/)]);
    expect(remedies(...policy, accept("10.77.0.0"))).toEqual([
      expect.stringMatching(/^(?!.*--new-policy).*'rule family=ipv6 destination address=fd77::\/64 accept'/),
    ]);
    expect(remedies(...policy, accept("10.77.0.0"), accept("fd77::"))).toEqual([]);
    // No device has a zone, so nothing leads to the policy.
    expect(remedies({ chain: { name } }, accept("10.77.0.0"), accept("fd77::"))).toHaveLength(1);
  });

  test("are no conflict if they accept baton's packets, or belong to baton", () => {
    const mark = { match: { op: "!=", left: { "&": [{ meta: { key: "mark" } }, 268_369_920] }, right: 0 } };
    const accepts = rule("ip", "filter", "FORWARD", mark, { accept: null });
    expect(droppingChains({ nftables: [forwardDrop, accepts] }, marked)).toEqual([]);
    expect(droppingChains({ nftables: [chain("inet", "baton", "forward", "drop")] }, marked)).toEqual([]);
    expect(droppingChains({ nftables: [chain("ip", "filter", "FORWARD", "accept")] }, marked)).toEqual([]);
    expect(droppingChains(undefined, marked)).toEqual([]);
  });
});

describe("the firewall of a host that stops forwarding", () => {
  const text = (...chains: object[]) => firewallText("packets", chains as Readonly<Record<string, unknown>>[], marked);

  test("is the chain that drops by default, with a command that lets baton's packets pass", () => {
    const docker = { chain: { family: "ip", table: "filter", name: "DOCKER-USER" } };
    expect(text(forwardDrop, chain("inet", "other", "forward", "accept"), docker)).toBe(
      "this host's firewall drops packets (ip filter FORWARD); to accept them, run: iptables -I FORWARD -m mark ! --mark 0/0x0fff0000 -j ACCEPT",
    );
  });

  test("may be a chain that accepts by default, but is never baton's own", () => {
    const chains = [chain("inet", "other", "forward", "accept"), chain("inet", "baton", "forward", "drop")];
    expect(text(...chains)).toContain("run: nft insert rule inet other forward meta mark and 0x0fff0000 != 0 accept");
    expect(text()).toContain("check its routes");
  });
});
