/** Requests that baton refuses: their exit code, their message, and that they change nothing (SPEC B1, R1). */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { outsideEndpoints } from "../../../services/lab/config-files.ts";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { hostOf, setCut } from "../../../services/lab/lab.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { type KernelState, kernelState } from "../kernel-state.ts";
import { LabFixture, publicAddress } from "../lab-fixture.ts";

const wrongUsage = 2;
const refused = 3;
const unreachable = 4;

/** Mapped to vm-b by the test itself, so that vm-b has no private address left. */
const filler = "203.0.113.12";
const hosts = ["vm-a", "vm-b", "gw1"] as const;
const suiteMs = 240_000;

interface Case {
  readonly what: string;
  readonly args: readonly string[];
  readonly code: number;
  /** Texts that standard error must contain. */
  readonly says: readonly string[];
}

const refusals: readonly Case[] = [
  {
    what: "a remap of an unknown address",
    args: ["remap", "198.51.100.77", "--to", "vm-b"],
    code: refused,
    says: ["UNKNOWN_ADDRESS", "198.51.100.77 is not mapped", "baton addresses add"],
  },
  {
    what: "a remap to an instance that never connected",
    args: ["remap", publicAddress, "--to", "vm-z"],
    code: refused,
    says: ["UNKNOWN_INSTANCE", "vm-z", "known: vm-a, vm-b"],
  },
  {
    what: "a remap to a gateway",
    args: ["remap", publicAddress, "--to", "gw1"],
    code: refused,
    says: ["UNKNOWN_INSTANCE", "gw1"],
  },
  {
    what: "a remap to the instance that holds the address",
    args: ["remap", publicAddress, "--to", "vm-a"],
    code: refused,
    says: ["SOURCE_IS_TARGET", "vm-a holds 203.0.113.10 already"],
  },
  {
    what: "a remap to an instance without a free private address",
    args: ["remap", publicAddress, "--to", "vm-b"],
    code: refused,
    says: ["NO_FREE_PRIVATE", "10.77.0.12 by 203.0.113.11", `10.77.0.112 by ${filler}`],
  },
  {
    what: "the same remap as a preview",
    args: ["remap", publicAddress, "--to", "vm-b", "--dry-run"],
    code: refused,
    says: [],
  },
  {
    what: "a linger longer than an hour",
    args: ["remap", publicAddress, "--to", "vm-b", "--linger", "2h"],
    code: wrongUsage,
    says: ["INVALID_ARGUMENT", "linger must be at most"],
  },
  {
    what: "an invalid address",
    args: ["remap", "203.0.113.999", "--to", "vm-b"],
    code: wrongUsage,
    says: ["203.0.113.999", "Expected an IP address", "--help"],
  },
  {
    what: "an invalid instance name",
    args: ["remap", publicAddress, "--to", "no such name"],
    code: wrongUsage,
    says: ["INVALID_ARGUMENT", "target: expected a name", '"no such name"'],
  },
  { what: "a remap without a target", args: ["remap", publicAddress], code: wrongUsage, says: ["--to"] },
  {
    what: "an invalid duration",
    args: ["remap", publicAddress, "--to", "vm-b", "--deadline", "soon"],
    code: wrongUsage,
    says: ["--deadline", "Expected a duration like"],
  },
  {
    what: "an invalid option value",
    args: ["remap", publicAddress, "--to", "vm-b", "--on-deadline", "explode"],
    code: wrongUsage,
    says: ["explode", "cut, wait, keep"],
  },
  { what: "an unknown command", args: ["remmap"], code: wrongUsage, says: ["unknown command 'remmap'"] },
  {
    what: "an invalid endpoint",
    args: ["addresses", "--endpoint", "nowhere"],
    code: wrongUsage,
    says: ['"nowhere" is not an endpoint', "host:port"],
  },
  {
    what: "an unreachable coordinator",
    args: ["addresses", "--endpoint", "127.0.0.1:1"],
    code: unreachable,
    says: ["127.0.0.1:1", "next: check that a coordinator runs there"],
  },
  {
    what: "an address that is mapped already",
    args: ["addresses", "add", publicAddress, "--instance", "vm-b"],
    code: refused,
    says: ["ADDRESS_EXISTS", "already mapped to vm-a", "baton remap"],
  },
  {
    what: "an address that gateways don't translate",
    args: ["addresses", "add", "192.0.2.77", "--instance", "vm-a"],
    code: wrongUsage,
    says: ["INVALID_ARGUMENT", "public prefixes"],
  },
  {
    what: "an address for an instance that never connected",
    args: ["addresses", "add", "203.0.113.20", "--instance", "vm-z"],
    code: refused,
    says: ["UNKNOWN_INSTANCE", "vm-z"],
  },
  {
    what: "an address for an instance without a free private address",
    args: ["addresses", "add", "203.0.113.20", "--instance", "vm-b"],
    code: refused,
    says: ["NO_FREE_PRIVATE", "vm-b"],
  },
  {
    what: "a private address that is in use",
    args: ["addresses", "add", "203.0.113.20", "--instance", "vm-a", "--private", "10.77.0.11"],
    code: refused,
    says: ["PRIVATE_IN_USE", `in use by ${publicAddress}`],
  },
  {
    what: "a private address that the instance does not offer",
    args: ["addresses", "add", "203.0.113.20", "--instance", "vm-a", "--private", "10.77.0.250"],
    code: refused,
    says: ["UNKNOWN_PRIVATE", "available: 10.77.0.11"],
  },
  {
    what: "the removal of an address that is not mapped",
    args: ["addresses", "rm", "203.0.113.20"],
    code: refused,
    says: ["UNKNOWN_ADDRESS", "203.0.113.20"],
  },
  {
    what: "the removal of an instance that holds an address",
    args: ["instances", "rm", "vm-a"],
    code: refused,
    says: ["ADDRESS_BUSY", publicAddress, "remap it first"],
  },
  {
    what: "the removal of an unknown instance",
    args: ["instances", "rm", "vm-z"],
    code: refused,
    says: ["UNKNOWN_INSTANCE", "vm-z"],
  },
  {
    what: "the removal of a connected gateway",
    args: ["gateways", "rm", "gw1"],
    code: refused,
    says: ["WRONG_PHASE", "gw1 is connected: stop it first"],
  },
  {
    what: "the removal of an unknown gateway",
    args: ["gateways", "rm", "gw9"],
    code: refused,
    says: ["UNKNOWN_GATEWAY", "gw9"],
  },
  ...[["show"], ["watch"], ["abort"], ["cut"], ["release"], ["deadline", "1h"]].map(([verb = "", ...more]) => ({
    what: `remaps ${verb} of an unknown remap`,
    args: ["remaps", verb, "r0-none", ...more],
    code: refused,
    says: ["UNKNOWN_REMAP", "r0-none", "baton remaps list"],
  })),
];

interface ClusterState {
  readonly addresses: unknown;
  readonly instances: unknown;
  readonly gateways: unknown;
  readonly remaps: unknown;
  readonly kernels: readonly KernelState[];
}

describe("a refused request", () => {
  let fixture: LabFixture;
  /** Reads the cluster's state after every case. The command line would need four processes each time. */
  let coordinators: BatonClient;
  let before: ClusterState;

  beforeAll(async () => {
    // One test holds a remap in `preparing` while four commands run. On a busy machine they outlast the default limit.
    fixture = await LabFixture.start("refusals", {}, { BATON_BOUNDS_PREPARING_MS: String(suiteMs) });
    const endpoints = outsideEndpoints(fixture.lab.plan, fixture.lab.directory);
    coordinators = new BatonClient(endpoints, { requestedBy: "test", signal: AbortSignal.timeout(suiteMs) });
    expect(await fixture.baton("addresses", "add", filler, "--instance", "vm-b")).toMatchObject({ code: 0 });
    before = await clusterState();
  });

  afterAll(async () => {
    coordinators?.[Symbol.dispose]();
    await fixture?.[Symbol.asyncDispose]();
  });

  it.each(refusals)(
    "$what: exits with code $code, names the cause, and changes nothing",
    async ({ args, code, says }) => {
      const result = await fixture.baton(...args);
      expect(result.code, result.stderr).toBe(code);
      for (const words of says) expect(result.stderr).toContain(words);
      expect(result.stderr).not.toMatch(/^\s+at /m);
      expect(await clusterState()).toEqual(before);
    },
  );

  it("a second remap before the first one's flip is refused with the first one's id, and the first one continues", async () => {
    expect(await fixture.baton("addresses", "rm", filler)).toMatchObject({ code: 0 });
    const [a, b] = [hostOf(fixture.lab, "vm-a"), hostOf(fixture.lab, "vm-b")];
    await setCut(fixture.lab, a, b, true);
    const first = await fixture.remap("vm-b", "no");
    await fixture.follow(first.id, ({ phase, waitingFor }) => phase === "preparing" && waitingFor.length > 0);
    for (const args of [
      ["remap", publicAddress, "--to", "vm-b", "--yes"],
      ["addresses", "rm", publicAddress],
    ]) {
      const result = await fixture.baton(...args);
      expect(result.code).toBe(refused);
      expect(result.stderr).toMatch(/REMAP_IN_PROGRESS|ADDRESS_BUSY/);
      expect(result.stderr).toContain(first.id);
    }
    const listed = (await fixture.baton("remaps", "list")).json.flat() as RemapJson[];
    expect(listed.map(({ id, phase }) => ({ id, phase }))).toEqual([{ id: first.id, phase: "preparing" }]);
    await setCut(fixture.lab, a, b, false);
    const done = await fixture.follow(first.id, ({ phase }) => phase === "completed");
    expect(done).toMatchObject({ outcome: "completed", target: "vm-b" });
  });

  it.each([
    ["abort", "WRONG_PHASE"],
    ["cut", "WRONG_PHASE"],
    ["release", "WRONG_PHASE"],
  ])("remaps %s after the end is refused, and the report stays unchanged", async (verb, code) => {
    const [ended] = (await fixture.baton("remaps", "list")).json.flat() as RemapJson[];
    const result = await fixture.baton("remaps", verb, ended?.id ?? "");
    expect(result.code).toBe(refused);
    expect(result.stderr).toContain(code);
    expect(await fixture.show(ended?.id ?? "")).toEqual(ended);
  });

  async function clusterState(): Promise<ClusterState> {
    const [addresses, instances, gateways, remaps] = await Promise.all([
      coordinators.listAddresses(),
      coordinators.listInstances(),
      coordinators.listGateways(),
      coordinators.listRemaps({ openOnly: false }),
    ]);
    const kernels = await Promise.all(hosts.map((host) => kernelState(fixture, host)));
    return {
      addresses,
      instances: instances.map(withoutLastSeen),
      gateways: gateways.map(withoutLastSeen),
      remaps,
      kernels,
    };
  }
});

function withoutLastSeen<T extends { readonly lastSeenMs?: number }>({ lastSeenMs: _, ...view }: T) {
  return view;
}
