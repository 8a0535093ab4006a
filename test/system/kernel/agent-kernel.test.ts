import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { states } from "../../unit/host/dataplane/agent-states.ts";
import { withoutNumbers } from "../kernel-state.ts";
import { Actor } from "./actor.ts";
import type { AgentKernelCalls } from "./agent-kernel.script.ts";
import { Namespace } from "./namespace.ts";

type StateName = keyof typeof states;

const followed = "10.77.0.12 . 198.51.100.2 . 40000 . 80";

describe("an agent's changes to the kernel", () => {
  let host: Namespace;
  let other: Namespace;
  let directory: string;
  let agent: Actor<AgentKernelCalls>;

  beforeEach(async () => {
    host = new Namespace("agk-a");
    other = new Namespace("agk-b");
    // Without this, each device gets a link-local address a second later, which would change the comparison.
    host.exec("sysctl", "-q", "-w", "net.ipv6.conf.default.addr_gen_mode=1");
    host.connect("eth0", "10.77.0.11/24", other, "eth0", "10.77.0.1/24");
    directory = mkdtempSync(join(tmpdir(), "baton-t-agk-"));
    agent = await start();
  });
  afterEach(async () => {
    await agent?.[Symbol.asyncDispose]();
    host?.[Symbol.dispose]();
    other?.[Symbol.dispose]();
    rmSync(directory, { recursive: true });
  });

  async function start(): Promise<Actor<AgentKernelCalls>> {
    const actor = await Actor.start<AgentKernelCalls>(host, "agent-kernel.script.ts");
    await actor.call("open", join(directory, "sysctls.json"));
    return actor;
  }

  /**
   * Applies a state after giving this host the address of the instance for which the state is made: source or target.
   */
  async function apply(name: StateName, generation: number): Promise<void> {
    const own = name.startsWith("target") ? "10.77.0.12" : "10.77.0.11";
    host.ip("-4 addr flush dev eth0");
    host.ip(`addr add ${own}/24 dev eth0`);
    await agent.call("apply", name, generation);
  }

  /** The name of the first set of this kind. */
  function pooled(kind: string): string {
    return new RegExp(`set (${kind}_p\\d+)`).exec(host.exec("nft", "--terse", "list sets inet"))?.[1] ?? kind;
  }

  /** Everything in the kernel that an agent may change. */
  function kernelText(): string {
    const sysctls =
      "grep -rs . /proc/sys/net/ipv4/conf /proc/sys/net/netfilter | grep -v nf_conntrack_count | grep -v /baton | sort";
    const parts = ["nft -s list ruleset", "ip rule", "ip route show table all", "ip -o link", sysctls];
    return parts.map((command) => host.exec("sh", "-c", `${command} || true`)).join("\n");
  }

  function rules(): string {
    // Each transaction moves the table of the fence to the end, so the tables are listed by name.
    const tables =
      'for t in baton baton_fence baton_guard; do nft -s list ruleset | sed -n "/^table inet $t /,/^}/p"; done';
    return host.exec("sh", "-c", `${tables}; ip rule; ip route show table all; ip -o link`);
  }

  test("are removed by a clean-up, and affect nothing that is not baton's (D11, D12)", async () => {
    await agent.call("cleanup");
    host.exec("nft", "add table inet mine; add chain inet mine c; add rule inet mine c counter");
    host.ip("rule add pref 5000 fwmark 0x1 lookup 100");
    host.ip("route add 192.0.2.0/24 dev lo table 100");
    const before = kernelText();
    await agent.call("open", join(directory, "sysctls.json"));
    for (const [index, name] of (["targetArmedByVxlan", "sourceSwitched"] as StateName[]).entries())
      await apply(name, index + 1);
    expect(kernelText()).not.toBe(before);
    await apply("steady", 9);
    await agent.call("cleanup");
    expect(kernelText()).toBe(before);
  });

  test.each<StateName>(["targetArmed", "targetArmedByVxlan", "sourceSwitched", "sourceSwitchedByVxlan", "steady"])(
    "are the same if state %s is applied twice (R5)",
    async (name) => {
      await apply(name, 1);
      const once = rules();
      await apply(name, 1);
      expect(rules()).toBe(once);
    },
  );

  test("keep the flows that the kernel has learnt, if a state is applied again by this process or the next one (D6)", async () => {
    await apply("targetArmed", 1);
    await agent.call("run", `add element inet baton ${pooled("learnt")} { ${followed} }`);
    await apply("targetDraining", 2);
    expect(host.exec("nft", "list", "set", "inet", "baton", pooled("learnt"))).toContain(followed);
    await agent[Symbol.asyncDispose]();
    expect(host.exec("nft", "list", "set", "inet", "baton", pooled("learnt"))).toContain(followed);
    agent = await start();
    expect(await agent.call("generation")).toBe(2);
    await apply("targetDraining", 2);
    expect(host.exec("nft", "list", "set", "inet", "baton", pooled("learnt"))).toContain(followed);
  });

  test("add and remove open flows in both tables, also while a SYN flood has filled the set of handshakes", async () => {
    const tablesWithFlow = () =>
      ["inet", "netdev"].filter((family) =>
        host.exec("nft", `list set ${family} baton ${pooled("follow")}`).includes(followed),
      );
    await apply("targetArmed", 1);
    await agent.call("follow", "half-open", 100_000, 65_536);
    await agent.call("follow", "half-open", 200_000, 1_000);
    await agent.call("follow", "open", 40_000, 1);
    expect(tablesWithFlow()).toEqual(["inet", "netdev"]);
    await agent.call("follow", "closed", 40_000, 1);
    expect(tablesWithFlow()).toEqual([]);
  });

  test("follow a routing rule that the host has added since the last state", async () => {
    await apply("targetArmed", 1);
    await agent.call("apply", "targetArmed", 1);
    host.ip("rule add pref 5000 from 10.77.0.12 lookup 100");
    await agent.call("apply", "targetDraining", 2);
    expect(host.ip("rule")).toMatch(/fwmark \S+ lookup 100/);
  });

  test("correct the answers of wildcard servers only while the default route prefers another address", async () => {
    const corrects = () => host.exec("nft", "list ruleset").includes("ip saddr set 10.77.0.11");
    host.ip("addr add 10.77.0.111/24 dev eth0");
    host.ip("route add default via 10.77.0.1");
    await agent.call("apply", "steady", 1);
    expect(corrects()).toBe(false);
    host.ip("route replace default via 10.77.0.1 src 10.77.0.111");
    await agent.call("check");
    expect(corrects()).toBe(true);
  });

  test("are removed with the link that needs them", async () => {
    const sysctl = () => host.exec("cat", "/proc/sys/net/ipv4/conf/eth0/forwarding").trim();
    await apply("steady", 1);
    const before = withoutNumbers(rules());
    const forwarding = sysctl();
    for (const [index, name] of (["targetArmed", "targetArmedByVxlan", "sourceSwitched"] as StateName[]).entries())
      await apply(name, index + 2);
    await apply("steady", 1);
    expect(withoutNumbers(rules())).toBe(before);
    expect(sysctl()).toBe(forwarding);
  });

  test("make the host forward only baton's own packets", async () => {
    host.exec("sh", "-c", "echo 0 > /proc/sys/net/ipv4/conf/eth0/forwarding");
    await apply("targetArmed", 1);
    expect(host.exec("cat", "/proc/sys/net/ipv4/conf/eth0/forwarding").trim()).toBe("1");
    const guard = 'iifname "eth0" meta nfproto ipv4 meta mark & 0x0fff0000 == 0x00000000 drop';
    expect(host.exec("nft", "list", "chain", "inet", "baton", "forward")).toContain(guard);
    await agent[Symbol.asyncDispose]();
    agent = await start();
    await apply("targetArmed", 1);
    expect(host.exec("nft", "list", "chain", "inet", "baton", "forward")).toContain(guard);
  });

  test("include the fence, in one transaction with the rules (F2)", async () => {
    await apply("targetArmed", 41);
    expect(await agent.call("generation")).toBe(41);
  });
});
