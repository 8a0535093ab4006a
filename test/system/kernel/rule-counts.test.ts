/**
 * Counts the chains and rules that common packets pass in a lab, because their number decides what baton costs. `vitest run
 * --update` writes the golden file. Before you accept a higher count, measure it with `npm run bench -- follow`.
 */

import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { serviceOf } from "../../../services/lab/lab.ts";
import { startService, stopService } from "../../../services/lab/services.ts";
import { addressesOf, LabFixture, until } from "../lab-fixture.ts";
import type { Visit } from "../rule-counts/trace.ts";
import type { Exchange, TracerCalls } from "../rule-counts/tracer.script.ts";
import { tracerTables } from "../rule-counts/tracer-tables.ts";
import { Actor } from "./actor.ts";

const families = ["ipv4", "ipv6"] as const;
const lasting: readonly Exchange[] = ["TCP", "UDP"];
const all: readonly Exchange[] = [...lasting, "new TCP", "new UDP"];
const devicesOf = { gw1: ["eth0", "eth1"], "vm-a": ["eth0"], "vm-b": ["eth0"] } as const;
type Host = keyof typeof devicesOf;
/** The flows of a path end at this instance. */
type Server = "vm-a" | "vm-b";
const waitMs = 30_000;

let fixture: LabFixture;
let tracer: Actor<TracerCalls>;

describe("the chains and rules that a packet passes", () => {
  beforeAll(async () => {
    fixture = await LabFixture.start(
      "counts",
      { family: "dual" },
      { BATON_FAST_PATH: "true", BATON_TRACKING: "always" },
    );
    tracer = await Actor.start<TracerCalls>({ name: fixture.namespace("client1") }, "../rule-counts/tracer.script.ts");
    for (const [host, devices] of Object.entries(devicesOf)) await fixture.nft(host, tracerTables(devices));
  });

  afterAll(async () => {
    vi.unstubAllEnvs();
    await tracer?.[Symbol.asyncDispose]();
    await fixture?.[Symbol.asyncDispose]();
  });

  it("are those of the golden file", { timeout: 180_000 }, async () => {
    await open("vm-a");
    const sections = [
      await count("an idle instance, at its first private address", "vm-a", "vm-a", all),
      await count("a gateway", "gw1", "vm-a", all),
    ];

    const remaps = await drain();
    await open("vm-b");
    sections.push(
      await count("a draining source", "vm-a", "vm-a", lasting),
      await count("a target, followed flows", "vm-b", "vm-a", lasting),
      await count("a target, its own flows", "vm-b", "vm-b", all),
    );

    await Promise.all([
      restart("gateway-gw1", "BATON_FAST_PATH", "false"),
      restart("agent-vm-b", "BATON_FAST_PATH", "false"),
    ]);
    for (const host of ["gw1", "vm-b"] as const) await untilRules(host, (rules) => !rules.includes("netdev baton"));
    sections.push(
      await count("a gateway without its fast path", "gw1", "vm-b", all),
      await count("a target without its fast path, followed flows", "vm-b", "vm-a", lasting),
    );

    await Promise.all(remaps.map(({ id }) => fixture.baton("remaps", "cut", id, "--yes")));
    await untilRules("vm-b", (rules) => !/follow_|baton_guard/.test(rules));
    sections.push(await count("an idle instance, at its second private address", "vm-b", "vm-b", all));

    await expect(sections.join("\n")).toMatchFileSnapshot("../rule-counts/counts.txt");
  });
});

async function open(server: Server): Promise<void> {
  for (const family of families)
    await tracer.call("open", {
      name: `${server} ${family}`,
      client: fixture.namespace("client1"),
      server: fixture.namespace(server),
      address: addressesOf[family].publicAddress,
      private: addressesOf[family].privateOf[server],
    });
}

/** Moves both addresses, and waits until the target takes new UDP flows. */
async function drain(): Promise<RemapJson[]> {
  const policy = ["--to", "vm-b", "--channel", "direct", "--linger", "100ms", "--yes", "--wait", "draining"];
  const remaps: RemapJson[] = [];
  // One after the other, because the order of the links is that of their rules.
  for (const family of families) {
    await untilPortsAreKnown(addressesOf[family].publicAddress);
    const result = await fixture.baton("remap", addressesOf[family].publicAddress, ...policy);
    if (result.code !== 0) throw new Error(await fixture.explain(result));
    remaps.push(result.json.at(-1) as RemapJson);
  }
  await untilRules(
    "vm-b",
    (rules) =>
      rules.match(/@udp_settling/g)?.length === families.length && !/set udp_settling[^}]*elements/.test(rules),
  );
  return remaps;
}

/** The target has rules for the ports that the source has reported. Its own servers start later, so the preview warns of them. */
function untilPortsAreKnown(address: string): Promise<void> {
  return until("the source to report its listeners", waitMs, async () => {
    const preview = JSON.stringify((await fixture.baton("remap", address, "--to", "vm-b", "--dry-run")).json);
    return [/tcp\/\d[^"]*, but nothing listens/, /udp\/\d[^"]*, but nothing listens/].every((one) => one.test(preview));
  });
}

async function restart(name: string, variable: string, value: string): Promise<void> {
  const service = serviceOf(fixture.lab, name);
  await stopService(fixture.lab, service, AbortSignal.timeout(waitMs));
  vi.stubEnv(variable, value);
  startService(fixture.lab, service);
}

function untilRules(host: Host, condition: (rules: string) => boolean): Promise<void> {
  return until(`the rules of ${host}`, waitMs, async () =>
    condition(await fixture.exec(host, "nft", "list", "ruleset")),
  );
}

async function count(title: string, host: Host, server: Server, exchanges: readonly Exchange[]): Promise<string> {
  const lines = [`# ${title}`];
  for (const family of families)
    for (const exchange of exchanges) {
      const [inward, outward] = await tracer.call("trace", `${server} ${family}`, exchange, fixture.namespace(host));
      if (inward === undefined || outward === undefined) throw new Error(`${title}: ${exchange} has left no trace`);
      lines.push(line(`${family} ${exchange} in`, inward), line(`${family} ${exchange} out`, outward));
    }
  return `${lines.join("\n")}\n`;
}

/** The number of a group depends on the order of events, and the name of a lane on the peer's link-layer address. */
function withoutNumber(chain: string): string {
  return chain.replace(/_[gp]\d+|(?<=^lane)_[0-9a-f]+/, "");
}

function line(packet: string, visits: readonly Visit[]): string {
  const total = visits.reduce((sum, { rules }) => sum + rules, 0);
  const each = visits.map(
    ({ table, chain, rules }) => `${table === "baton" ? "" : `${table}/`}${withoutNumber(chain)} ${rules}`,
  );
  const counts = `${String(visits.length).padStart(2)} chains ${String(total).padStart(3)} rules`;
  return `${packet.padEnd(17)}${counts}   ${each.join(", ")}`.trimEnd();
}
