/** Which processes count as baton's, in a prepared copy of /proc. A system test finds real ones. */
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { BatonProcesses } from "../../../src/runtime/baton-processes.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { temporaryDirectory } from "../../support/tracker.ts";

interface Process {
  readonly name: string;
  /** `CONTROL` stands for the directory of a coordinator's configuration. */
  readonly args: string;
  readonly network?: string;
  readonly startTicks?: number;
}

const { signal } = new AbortController();
const id = String(process.pid + 1);
const coordinator = { name: "MainThread", args: "node --flag /opt/baton/dist/services/cli/main.js coordinator" };
const half = [{ group: "/system.slice/one", processors: 0.5 }];

/** Writes the one process beside this one. It has used these ticks in user mode, and as many in the kernel. */
function write(proc: string, { name, args, network = "self", startTicks = 9 }: Process, ticks: number): void {
  const directory = join(proc, id);
  rmSync(directory, { recursive: true, force: true });
  for (const each of [directory, join(proc, "self/net"), join(proc, network, "net")])
    mkdirSync(each, { recursive: true });
  for (const each of ["self", network]) writeFileSync(join(proc, each, "net/dev"), "");
  symlinkSync(join(proc, network, "net"), join(directory, "net"));
  const files = {
    comm: `${name}\n`,
    cmdline: `${args.replaceAll(" ", "\0").replace("CONTROL", proc)}\0`,
    cgroup: "0::/system.slice/one\n",
    stat: `${id} (${name}) S 1 1 1 0 -1 0 7 7 7 7 ${ticks} ${ticks} 7 7 20 0 1 0 ${startTicks} 7\n`,
  };
  for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, file), text);
}

/** Takes a sample every six seconds. In each, the next of these processes has the id, and has used half a processor. */
async function samplesOf(...lives: readonly Process[]) {
  await using proc = await temporaryDirectory();
  writeFileSync(join(proc.path, "coordinator.yaml"), "");
  const clock = new SimulatedClock();
  const processes = new BatonProcesses(clock, proc.path);
  const samples = [];
  for (const [index, life] of lives.entries()) {
    write(proc.path, life, 150 * index);
    samples.push(await processes.sample(signal));
    await clock.advance(6_000);
  }
  return samples;
}

it.each<[string, Process, boolean]>([
  ["a coordinator", coordinator, true],
  [
    "a tracker of a package",
    { name: "node", args: "node /opt/baton/dist/services/containers/bundle/main.js tracker" },
    true,
  ],
  ["a tracker of a checkout", { name: "node", args: "node /src/services/cli/main.ts tracker" }, true],
  ["baton's NATS server", { name: "nats-server", args: "nats-server --config CONTROL/nats.conf" }, true],
  ["a process with brackets in its name", { ...coordinator, name: "node) 1 (2" }, true],
  ["an application's NATS server", { name: "nats-server", args: "nats-server -c /etc/nats/nats.conf" }, false],
  ["an application in Node.js", { name: "MainThread", args: "node /srv/shop/main.js" }, false],
  ["an application with the same layout", { name: "node", args: "node /srv/services/cli/main.js serve" }, false],
  ["a hosted tracker", { name: "node", args: "node /opt/baton/dist/services/tracker/hosted-main.js" }, false],
  ["an editor of baton's files", { name: "vim", args: "vim CONTROL/nats.conf" }, false],
  ["a coordinator in another network namespace", { ...coordinator, network: "other" }, false],
])("the search judges %s", async (_what, life, isBatons) => {
  expect(await samplesOf(life, life)).toEqual([[], isBatons ? half : []]);
});

it("a service is found although the first search has seen its start script", async () => {
  const script = { name: "baton", args: "/bin/sh /opt/baton/bin/baton coordinator" };
  expect(await samplesOf(script, coordinator, coordinator)).toEqual([[], [], half]);
});

it("a program that gets the id of an ended service does not count", async () => {
  const later = { name: "nginx", args: "nginx", startTicks: 99 };
  expect(await samplesOf(coordinator, coordinator, later, later)).toEqual([[], half, [], []]);
});
