/**
 * Replaces a released version by this one, service by service, while connections live and a remap drains; then goes back
 * in the same way. docs/upgrading.md gives operators the same order.
 */

import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { outsideEndpoints } from "../../../services/lab/config-files.ts";
import { type RemapJson, runBaton } from "../../../services/lab/demo/baton.ts";
import type { OpenLab } from "../../../services/lab/directory.ts";
import { hostOf, openLab, removeLab } from "../../../services/lab/lab.ts";
import type { ServiceKind } from "../../../services/lab/plan.ts";
import { Client, startServer } from "../../../services/lab/traffic/driver.ts";
import type { KindSummary } from "../../../services/lab/traffic/protocol.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Checkout, type Release, releases, unpackCheckout } from "../../support/checkout.ts";
import { ConsoleMirror } from "../../support/console-mirror.ts";
import { none } from "../../support/none.ts";

const run = promisify(execFile);

const name = "baton-t-versions";
const address = "203.0.113.10";
/** As in docs/upgrading.md. */
const order: readonly ServiceKind[] = ["tracker", "coordinator", "gateway", "agent"];
const connections = 20;
const minuteMs = 60_000;

/** A checkout whose lab commands start its own services. */
class Version {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  async lab(command: string, ...args: string[]): Promise<void> {
    const program = join(this.#root, "services/lab/main.ts");
    await run(process.execPath, [program, command, ...args, "--name", name], { timeout: 2 * minuteMs });
  }

  /** Stops the service and starts it as this version, which then uses the data that the other version has written. */
  async takeOver(service: string): Promise<void> {
    await this.lab("stop", service);
    await this.lab("start", service);
  }
}

export function upgradeAndBack(version: Release): void {
  let checkout: Checkout | undefined;
  let before: Version;
  const after = new Version(repositoryRoot);
  const resources = new AsyncDisposableStack();
  let lab: OpenLab;
  let client: Client;

  const baton = async (...args: string[]): Promise<RemapJson> => {
    const { code, json, stderr } = await runBaton(lab, args, { signal: AbortSignal.timeout(2 * minuteMs) });
    if (code !== 0) throw new Error(`baton ${args.join(" ")}: exit code ${code}: ${stderr}`);
    return json.at(-1) as RemapJson;
  };
  const remap = (target: string, wait: "draining" | "completed", linger = "200ms"): Promise<RemapJson> =>
    baton("remap", address, "--to", target, "--yes", "--linger", linger, "--wait", wait);

  /** Every connection of the group is open, and its server has answered now. */
  async function expectAlive(group: string, server: string, when: string): Promise<void> {
    const kinds: readonly KindSummary[] = await client.ping(group);
    expect(kinds.length).toBeGreaterThan(0);
    for (const kind of kinds)
      expect(kind, `${kind.kind} ${when}`).toMatchObject({
        states: { open: kind.count },
        servers: { [server]: kind.count },
        failures: none,
      });
  }

  async function replaceAll(
    version: Version,
    kinds: readonly ServiceKind[],
    groups: [string, string][],
  ): Promise<void> {
    for (const kind of kinds)
      for (const service of lab.plan.services.filter((candidate) => candidate.kind === kind)) {
        await version.takeOver(service.name);
        for (const [group, server] of groups) await expectAlive(group, server, `after ${service.name} was replaced`);
      }
  }

  /** The step of docs/upgrading.md before a downgrade. Hosts without such maps go back without it. */
  async function removeVerdictMaps(): Promise<void> {
    for (const host of ["vm-a", "vm-b"]) {
      const nft = ["netns", "exec", hostOf(lab, host).namespace, "nft", "list", "ruleset"];
      const hasMaps = async (): Promise<boolean> => (await run("ip", nft)).stdout.includes(" : verdict");
      if (!(await hasMaps())) continue;
      vi.stubEnv("BATON_VERDICT_MAPS", "false");
      await after.takeOver(`agent-${host}`);
      vi.unstubAllEnvs();
      await expect.poll(hasMaps, { timeout: minuteMs }).toBe(false);
    }
  }

  beforeAll(async () => {
    checkout = await unpackCheckout(releases[version]);
    before = new Version(checkout.root);
    await removeLab(name, AbortSignal.timeout(minuteMs));
    await before.lab("up", "--instances", "2", "--trackers", "2", "--coordinators", "2", "--gateways", "2");
    lab = openLab(name);
    const inside = (host: string): string[] => ["ip", "netns", "exec", hostOf(lab, host).namespace];
    for (const host of ["vm-a", "vm-b"]) resources.use(await startServer(inside(host), host));
    client = resources.use(new Client(inside("client1")));
  }, 5 * minuteMs);

  afterAll(async () => {
    await resources.disposeAsync();
    await removeLab(name, AbortSignal.timeout(minuteMs));
    checkout?.[Symbol.dispose]();
  }, 5 * minuteMs);

  it("loses no connection and no remap", { timeout: 20 * minuteMs }, async () => {
    const open = (group: string): Promise<unknown> =>
      Promise.all([
        client.open({ group, kind: "push", to: address, count: connections, intervalMs: 50 }),
        client.open({ group, kind: "echo", to: address, count: connections }),
      ]);
    await using mirror = new ConsoleMirror(outsideEndpoints(lab.plan, lab.directory));
    const polls = vi.spyOn(mirror.client, "listRemaps");
    const consoleShows = <T>(read: () => T) => expect.poll(read, { timeout: minuteMs });
    const phaseOf = ({ id }: RemapJson) => mirror.shown.tables.remaps.get(id)?.phase;
    const atTarget = () => mirror.shown.tables.connections.get(address)?.["vm-b"];
    await open("first");
    const draining = await remap("vm-b", "draining");
    await open("second");
    const groups: [string, string][] = [
      ["first", "vm-a"],
      ["second", "vm-b"],
    ];

    await consoleShows(() => [mirror.shown.notes.isLoaded, phaseOf(draining), atTarget()]).toEqual([
      true,
      "draining",
      2 * connections,
    ]);

    await replaceAll(after, order, groups);
    expect(await baton("remaps", "show", draining.id)).toMatchObject({ phase: "draining", flows: { lost: 0, cut: 0 } });
    expect((await client.open({ group: "upgraded", kind: "echo", to: address, count: 1 }))[0]).toMatchObject({
      servers: { "vm-b": 1 },
    });

    // The console ends its polls once the leader has the watch, which came with version 0.4.0.
    if (version >= "0.4.0") expect(polls).not.toHaveBeenCalled();
    else await consoleShows(() => polls.mock.lastCall?.[1]?.signal?.aborted).toBe(true);
    await consoleShows(atTarget).toBe(2 * connections + 1);

    const options = [
      "--udp",
      "move:123",
      "--udp-idle",
      "5s",
      "--affinity",
      "client",
      "--linger",
      "200ms",
      "--wait",
      "completed",
    ];
    const withNewOptions = await baton("remap", "203.0.113.11", "--to", "vm-a", ...options);

    await consoleShows(() => phaseOf(withNewOptions)).toBe("completed");

    await removeVerdictMaps();
    await replaceAll(before, order.toReversed(), groups);
    expect(await baton("remaps", "show", withNewOptions.id)).toMatchObject({ outcome: "completed" });
    await client.close("first");
    const ended = await baton("remaps", "watch", draining.id);
    expect(ended).toMatchObject({ phase: "completed", outcome: "completed", flows: { remaining: 0, lost: 0, cut: 0 } });
    await consoleShows(() => phaseOf(draining)).toBe("completed");

    await remap("vm-a", "draining");
    await expectAlive("second", "vm-b", "after a remap by the released version");
  });
}
