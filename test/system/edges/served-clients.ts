/** Targets that can't serve the clients of a LAN address. The hosts have a private network, and the clients use eth1. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { until } from "../../support/until.ts";
import { kernelState } from "../kernel-state.ts";
import { expectWhole } from "../live-remap.ts";
import { isolate, OperatedLab, withinMs } from "../operated-lab.ts";
import { expectProgress } from "./live-suite.ts";

const patiently = { timeout: withinMs, interval: 200 };
const port = 8_053;

/** Answers with its host's name, over TCP and UDP. */
const serverScript = (name: string, family: number): string => `
  const udp = dgram.createSocket("udp${family}");
  udp.on("message", (_, from) => udp.send("${name}", from.port, from.address)).bind(${port});
  net.createServer((socket) => socket.on("error", () => {}).end("${name}")).listen(${port}, "${family === 4 ? "0.0.0.0" : "::"}");`;

/** Prints the answer, or the code of the error. */
const clientScript = (protocol: string, address: string, family: number): string => `
  const end = (text) => { console.log(String(text)); process.exit(); };
  setTimeout(end, 1500, "silence");
  const socket = ${protocol === "tcp" ? "new net.Socket()" : `dgram.createSocket("udp${family}")`};
  socket.on("data", end).on("message", end).on("error", ({ code }) => end(code));
  socket.connect(${port}, "${address}", () => socket.send?.("who"));`;

class ServedLab {
  readonly lab: OperatedLab;
  readonly #family: number;

  constructor(lab: OperatedLab) {
    this.lab = lab;
    this.#family = lab.address.includes(":") ? 6 : 4;
  }

  async serve(host: string): Promise<AsyncDisposable> {
    const [program = "", ...args] = this.lab.fixture.inside(host);
    const server = spawn(program, [...args, process.execPath, "-e", serverScript(host, this.#family)], {
      stdio: "ignore",
    });
    const listens = async () => (await this.lab.fixture.exec(host, "ss", "-Hltn", `sport = ${port}`)) !== "";
    await until(`a server at ${host}`, withinMs, listens);
    return { [Symbol.asyncDispose]: async () => void (server.kill("SIGKILL") && (await once(server, "exit"))) };
  }

  async ask(protocol: "tcp" | "udp" = "tcp"): Promise<string> {
    const script = clientScript(protocol, this.lab.address, this.#family);
    return (await this.lab.fixture.exec("client1", process.execPath, "-e", script)).trim();
  }

  async drop(host: string, hook: string, match: string): Promise<AsyncDisposable> {
    const { fixture } = this.lab;
    await fixture.nft(host, `table inet unfit { chain c { type filter hook ${hook} priority 0; ${match} drop; }; }`);
    return { [Symbol.asyncDispose]: async () => void (await fixture.nft(host, "delete table inet unfit")) };
  }

  async move(target: string, goal: "draining" | "completed", ...options: readonly string[]): Promise<Remap> {
    const { id } = await this.lab.fixture.remap(target, "no", "--udp-idle", "1s", ...options);
    return await this.lab.remapWhere(id, goal, ({ phase }) => phase === goal);
  }

  /** The health, and the texts of the failures. */
  async status(): Promise<string> {
    const { json } = await this.lab.fixture.baton("status");
    const { health, findings } = json.at(-1) as { health: string; findings: { severity: string; text: string }[] };
    return [health, ...findings.flatMap(({ severity, text }) => (severity === "note" ? [] : text))].join(" ");
  }

  async untilEnded(): Promise<void> {
    await expect.poll(async () => (await this.lab.calls.listRemaps()).every(hasEnded), patiently).toBe(true);
  }
}

/** Each test begins and ends with the address at vm-a. */
export function describeServedClients(family: "ipv4" | "ipv6", theme: string): void {
  describe(`a move on a LAN, ${family}`, { timeout: 240_000 }, () => {
    const resources = new AsyncDisposableStack();
    let site: ServedLab;
    beforeAll(async () => {
      site = new ServedLab(resources.use(await OperatedLab.start(theme, { edge: "lan", hosts: "real", family })));
      resources.use(await site.serve("vm-a"));
      await until("an answer", withinMs, async () => (await site.ask()) === "vm-a");
    }, 240_000);
    afterAll(() => resources.disposeAsync());

    it("aborts if the target is on another segment, and moves back from such a host (X12)", () => wrongSegment(site));
    it("reports the first client, and refused ones until their server is back (R30, R31)", () => deadServer(site));
    it("reports clients that the target's firewall drops (R31)", () => droppedClients(site));
    it("returns the address if the old connections stall at the flip (R32)", () => stalledAtFlip(site));
  });
}

async function wrongSegment(site: ServedLab): Promise<void> {
  const { fixture, address } = site.lab;
  await using _server = await site.serve("vm-b");
  await using _vlan = await isolate(fixture, "vm-b");
  const neighbour = async () =>
    (await fixture.exec("router1", "ip", "neighbour", "show", address)).match(/lladdr \S+/)?.[0];
  const before = { kernel: await kernelState(fixture, "vm-b"), neighbour: await neighbour() };
  const { code, json } = await fixture.baton("remap", address, "--to", "vm-b", "--yes", "--wait", "completed");
  expect([code === 0, json.at(-1)]).toMatchObject([
    false,
    { phase: "aborted", error: { message: expect.stringMatching(/^vm-b is not on the clients' segment: .* on eth1/) } },
  ]);
  expect({ kernel: await kernelState(fixture, "vm-b"), neighbour: await neighbour() }).toEqual(before);
  expect(await site.ask()).toBe("vm-a");
  // The control: without the proof, the clients lose the address.
  const forced = await site.move("vm-b", "completed", "--skip-segment-proof", "--linger", "1s");
  expect([await site.ask(), forced.clients]).toEqual(["silence", { reached: false }]);
  const back = await site.move("vm-a", "completed");
  expect(back.remarks?.join()).toMatch(/vm-b did not answer .* may be cut off itself/);
  await expect.poll(() => site.ask(), patiently).toBe("vm-a");
}

async function deadServer(site: ServedLab): Promise<void> {
  const { fixture } = site.lab;
  {
    await using _server = await site.serve("vm-b");
    await using client = fixture.client();
    await site.lab.open(client, 1);
    const { id, remarks } = await site.move("vm-b", "draining");
    expect([remarks, (await site.lab.remapWhere(id, "watched", ({ clients }) => clients)).clients]).toEqual([
      undefined,
      { reached: false },
    ]);
    const askedMs = Date.now();
    expect(await site.ask()).toBe("vm-b");
    const answeredMs = Date.now();
    const { clients } = await site.lab.remapWhere(id, "served", ({ clients }) => clients?.firstServedAtMs);
    expect(clients?.firstServedAtMs).toBeGreaterThanOrEqual(askedMs);
    // The leader adds the time that the report took.
    expect(clients?.firstServedAtMs).toBeLessThan(answeredMs + 5_000);
    expect(await site.status()).toBe("healthy");
    // A firewall that is saved during the drain must load again.
    await fixture.exec("vm-b", "sh", "-ec", "(echo delete table inet baton; nft list table inet baton) | nft -c -f -");
  }
  await site.untilEnded();
  const refusals = async () => [await site.ask("tcp"), await site.ask("udp"), await site.status()];
  const failing = expect.stringMatching(`^failing .*are refused at tcp/${port}, udp/${port} since the move from vm-a`);
  await expect.poll(refusals, patiently).toEqual(["ECONNREFUSED", "ECONNREFUSED", failing]);
  await using _again = await site.serve("vm-b");
  await expect.poll(() => site.status(), patiently).toBe("healthy");
  expect(await site.ask()).toBe("vm-b");
  await expect.poll(() => fixture.nft("vm-b", "list ruleset"), patiently).not.toContain("attempts_");
  await site.move("vm-a", "completed");
}

async function droppedClients(site: ServedLab): Promise<void> {
  await using _server = await site.serve("vm-b");
  {
    await using _firewall = await site.drop("vm-b", "input", `tcp dport ${port}`);
    await using client = site.lab.fixture.client();
    await site.lab.open(client, 1);
    const { id } = await site.move("vm-b", "draining");
    expect(await site.ask()).toBe("silence");
    const failing = new RegExp(`^failing .*get no answer at tcp/${port}`);
    await expect.poll(() => site.status(), patiently).toMatch(failing);
    await site.lab.baton("remaps", "cut", id, "--yes");
    const { clients } = await site.lab.remapWhere(id, "ended", hasEnded);
    expect(clients).toEqual({ reached: true, unserved: [`tcp/${port}`] });
    await expect
      .poll(async () => [await site.ask(), await site.status()], patiently)
      .toEqual(["silence", expect.stringMatching(failing)]);
  }
  expect(await site.ask()).toBe("vm-b");
  await expect.poll(() => site.status(), patiently).toBe("healthy");
  await site.move("vm-a", "completed");
}

async function stalledAtFlip(site: ServedLab): Promise<void> {
  const { fixture, address } = site.lab;
  await using _server = await site.serve("vm-b");
  await using client = fixture.client();
  await client.open({ group: "old", to: address, kind: "push", count: 10, intervalMs: 100 });
  // The proofs pass, because they don't come from the router.
  await using _filter = await site.drop("vm-b", "prerouting", `iifname eth1 tcp dport ${ports.push}`);
  const { id } = await site.move("vm-b", "draining", "--on-failure", "return");
  const { returned } = await site.lab.remapWhere(id, "ended", hasEnded);
  expect([returned, await site.lab.holder()]).toEqual(["the old connections stalled at the switch to vm-b", "vm-a"]);
  await expectProgress(client, "old");
  for (const kind of (await client.report({ group: "old" })).kinds) expectWhole(kind, "open", "vm-a");
}
