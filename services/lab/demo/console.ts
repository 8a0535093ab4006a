/**
 * `baton demo --console`: starts a lab with clients that come and go, and a console in which a person moves their address.
 * The terminal shows what the clients see. It runs until Ctrl-C.
 */
import { openBrowser } from "../../../src/runtime/browser.ts";
import { sleep } from "../../../src/runtime/retry.ts";
import { startConsole } from "../console.ts";
import { createLab, hostOf } from "../lab.ts";
import { defaultOptions } from "../options.ts";
import { Client, startServer } from "../traffic/driver.ts";
import type { KindSummary } from "../traffic/protocol.ts";
import { reserveLabs } from "./labs.ts";
import type { Screen } from "./screen.ts";

const labName = "baton-demo-console";
const [busyAddress, quietAddress] = ["203.0.113.10", "203.0.113.11"];
const servers = ["vm-a", "vm-b", "vm-c"];
const clientHosts = ["client1", "client2"];
/** Each second, one group of connections opens, and the oldest one ends. */
const stepMs = 1_000;
const groupsOpen = 40;
const groupSize = 3;
const kinds = ["push", "websocket", "websocket", "echo"] as const;
const messageEveryMs = 500;
const stepsPerLine = 5;

export async function runConsoleDemo(screen: Screen, signal: AbortSignal): Promise<number> {
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.use(await reserveLabs([labName], screen, signal));
  screen.title("baton: move an address by a click, and watch its connections stay open");
  screen.say("Starting a lab in network namespaces on this host:");
  const options = { ...defaultOptions, name: labName, secure: true, trackers: 2, clients: clientHosts.length };
  const lab = await createLab(options, (line) => screen.say(`  ${line}`), signal);
  const inside = (host: string): string[] => ["ip", "netns", "exec", hostOf(lab, host).namespace];
  for (const server of servers) cleanUp.use(await startServer(inside(server), server));
  const clients = clientHosts.map((host) => cleanUp.use(new Client(inside(host))));
  const crowd = new Crowd(clients);
  await clients[0]?.open({ group: "quiet", kind: "echo", to: quietAddress, count: 12 });
  for (let group = 0; group < groupsOpen; group++) await crowd.step();
  const { url } = cleanUp.use(await startConsole(lab, { name: "demo", role: "operate" }, [], signal));
  screen.title(`\nThe console is at ${url}`);
  screen.say(
    `Press Move beside vm-a. Each connection to ${busyAddress} lasts ${(groupsOpen * stepMs) / 1_000} s. Ctrl-C ends the demo.\n`,
  );
  openBrowser(url, process.env, () => screen.say("No browser could be started. Open the URL yourself."));
  for (let step = 0, said = ""; ; step++) {
    const line = step % stepsPerLine === 0 ? await crowd.report() : said;
    if (line !== said) screen.say(line);
    said = line;
    await sleep(stepMs, signal);
    await crowd.step();
  }
}

/** Clients of the busy address. They check every message that they get. */
class Crowd {
  readonly #clients: readonly Client[];
  #opened = 0;

  constructor(clients: readonly Client[]) {
    this.#clients = clients;
  }

  async step(): Promise<void> {
    const next = this.#opened;
    const oldest = this.#opened++ - groupsOpen;
    const kind = kinds[next % kinds.length] ?? "push";
    await this.#clientOf(next)?.open({
      group: `${next}`,
      kind,
      to: busyAddress,
      count: groupSize,
      intervalMs: messageEveryMs,
    });
    if (oldest >= 0) await this.#clientOf(oldest)?.close(`${oldest}`);
  }

  async report(): Promise<string> {
    const reports = await Promise.all(this.#clients.map((client) => client.report()));
    const groups = reports.flatMap((report) => report.kinds).filter(({ group }) => group !== "quiet");
    const sum = (of: (group: KindSummary) => number | undefined): number =>
      groups.reduce((total, group) => total + (of(group) ?? 0), 0);
    const open = servers.map(
      (server) => `${sum((group) => (group.states.open ? group.servers[server] : 0))} at ${server}`,
    );
    return `The clients have connections open: ${open.join(", ")}. Broken: ${sum(({ states }) => states.failed)}.`;
  }

  #clientOf(group: number): Client | undefined {
    return this.#clients[group % 3 === 0 ? 1 : 0];
  }
}
