/** A drain shortens its linger time, but not for clients that no count of connections shows. Each client judges by itself. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from "vitest";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import { inSoak } from "../../support/variants.ts";
import { ClusterSite } from "../unfit/cluster-site.ts";
import { type Service, web, withinMs } from "../unfit/site.ts";

const port = 7_000;
const udp: Service = {
  ...web,
  port,
  protocol: "udp",
  server: (name) => [
    ...[process.execPath, "-e"],
    `const socket = dgram.createSocket("udp4", (_, from) => socket.send("${name}", from.port, from.address)).bind(${port})`,
  ],
};

let site: ClusterSite;

beforeAll(async () => {
  site = await ClusterSite.start("lan", "linger");
  await site.lab.fixture.stopServers();
  for (const host of [site.source, site.target]) await site.serve(host, web);
  await site.untilKnown();
}, 180_000);

afterEach(() => site.reset(), withinMs);
afterAll(() => site?.[Symbol.asyncDispose]());

/** Runs a client's script. It prints lines, and `act` runs its function of that name. */
function startClient(script: string): { act(): void; line(): Promise<unknown> } {
  const [program = "", ...args] = site.inside(site.client);
  const child = spawn(program, [...args, process.execPath, "-e", `${script}; process.stdin.on("data", act)`]);
  onTestFinished(async () => void (child.kill("SIGKILL") && (await once(child, "exit"))));
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return { act: () => void child.stdin.write("\n"), line: async () => (await lines.next()).value };
}

/** Returns when the address has moved. */
async function beginDrain(): Promise<{ readonly id: string; readonly end: Promise<unknown> }> {
  const earlier = (await site.lab.calls.listRemaps({ address: site.address })).map(({ id }) => id);
  const end = site.lab.calls.drainHost({ instance: site.source, to: [site.target] }).catch((error: unknown) => error);
  const { id } = await site.lab.nextRemap((remap) => !earlier.includes(remap.id));
  await site.lab.remapWhere(id, "drains", ({ phaseAtMs }) => phaseAtMs.draining !== undefined);
  return { id, end };
}

const drained = { moves: [expect.objectContaining({ target: "vm-c" })] };

it("the drain of a host without connections does not wait for the linger time (R4)", async () => {
  const { id, end } = await beginDrain();
  expect(await end).toMatchObject(drained);
  const { draining = 0, finalizing = Number.NaN } = (await site.lab.calls.getRemap(id)).phaseAtMs;
  expect(finalizing - draining).toBeLessThan(defaultPolicy.lingerMs);
  expect(await site.ask(web)).toBe(site.target);
});

it("a UDP client that returns 8 s after the move keeps its server (R4)", async () => {
  for (const host of [site.source, site.target]) await site.serve(host, udp);
  await site.untilKnown();
  const client = startClient(`const socket = dgram.createSocket("udp4", (answer) => console.log(String(answer)));
    const act = () => socket.send("who", ${port}, "${site.address}")`);
  client.act();
  expect(await client.line()).toBe(site.source);
  const { end } = await beginDrain();
  await setTimeout(8_000);
  client.act();
  expect(await client.line()).toBe(site.source);
  for (const host of [site.source, site.target]) await site.stopServer(host, udp);
  expect(await end).toMatchObject(drained);
});

/** Without a tracking entry, only the count of cookies shows the handshake. */
const untracked = `nft 'table inet untracked {
  chain in { type filter hook prerouting priority raw; tcp dport 80 notrack; }
  chain out { type filter hook output priority raw; tcp sport 80 notrack; }
}'`;

it.each([...inSoak("tracked"), "untracked"])(
  "a client completes its %s handshake with a SYN cookie 5 s after the move (R4)",
  async (kind) => {
    await site.untilKnown();
    if (kind === "untracked") await site.sh(site.source, untracked);
    await site.sh(site.source, "sysctl -qw net.ipv4.tcp_syncookies=2");
    const loss = "chain out { type filter hook output priority filter; tcp dport 80 tcp flags & syn == 0 drop; }";
    await site.sh(site.client, `nft 'table inet loss { ${loss}; }'`);
    const client = startClient(`const socket = net.connect(80, "${site.address}", () => console.log("connected"));
    socket.on("data", (answer) => console.log(String(answer).split("\\n").at(-1)));
    socket.on("error", ({ code }) => console.log(code));
    const act = () => socket.write("GET / HTTP/1.0\\r\\n\\r\\n")`);
    expect(await client.line()).toBe("connected");
    expect(await site.sh(site.source, "ss -Htn state connected exclude time-wait sport = 80")).toBe("");
    const { end } = await beginDrain();
    await setTimeout(5_000);
    await site.sh(site.client, "nft delete table inet loss");
    client.act();
    expect(await client.line()).toBe(site.source);
    expect(await end).toMatchObject(drained);
  },
);
