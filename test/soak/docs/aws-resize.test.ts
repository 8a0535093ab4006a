/** Types the commands of the resize in docs/setup/aws.md, with the real tool `aws` against the simulated provider. */
import { expect, it } from "vitest";
import { providerEnvironment, providerUrl } from "../../../services/lab/foreign/provider.ts";
import { configure, untilReady } from "../../../services/lab/lab.ts";
import { startService } from "../../../services/lab/services.ts";
import { provider } from "../../system/edges/provider.ts";
import { type Initialized, TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { shellAt } from "../../walkthrough/edge-page.ts";
import { expectShown } from "../../walkthrough/output.ts";
import { sectionOf } from "../../walkthrough/quotes.ts";

const { commands, outputs } = sectionOf("docs/setup/aws.md", "Resize an EC2 instance");
const address = "203.0.113.10";
const [primaryA, primaryB] = ["10.77.0.11", "10.77.0.12"];
const [secondaryA, secondaryB] = ["10.77.0.111", "10.77.0.112"];
const waiting = { timeout: waitMs, interval: 500 };

const cloud = (cluster: TypedCluster, change?: Parameters<typeof provider>[1]) =>
  provider({ exec: (host, ...words) => shellAt(cluster, host, words.map((word) => `'${word}'`).join(" ")) }, change);

function expectShownFor(command: string, printed: string): void {
  const output = outputs.find((candidate) => candidate.command === command);
  if (output === undefined) throw new Error(`the resize shows no output of ${command}`);
  expectShown(output, printed);
}

/** As at most users: the Elastic IP is at vm-a's primary address, and that of vm-b has a public address of its own. */
async function prepare(cluster: TypedCluster): Promise<void> {
  const services = [
    { name: "provider", kind: "provider", host: "router1" },
    { name: "provider-door", kind: "provider-door", host: "c1" },
  ] as const;
  for (const service of services) {
    await configure(cluster.lab, service);
    startService(cluster.lab, service);
  }
  await untilReady(cluster.lab, services, AbortSignal.timeout(waitMs));
  await cloud(cluster, { ownPublic: [primaryB], move: address, to: primaryA });
  const first = await cluster.done<Initialized>("c1", [
    "init",
    "--agents",
    "vm-a,vm-b",
    "--directory",
    cluster.at("c1"),
  ]);
  cluster.start("c1", first);
  for (const { name, command } of first.joins) await cluster.join(name, command);
  await untilConnected(cluster);
  await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-a", "--edge", "aws"]);
}

async function untilConnected(cluster: TypedCluster): Promise<void> {
  const instances = () => cluster.eventually("c1", ["instances"]);
  await expect.poll(instances, waiting).toMatchObject([{ connected: true }, { connected: true }]);
}

/** The leader asks the provider about an instance when its agent has connected. */
async function untilChosen(cluster: TypedCluster, target: string, own: string): Promise<void> {
  const preview = async () =>
    (await cluster.run("c1", ["remap", address, "--to", target, "--dry-run", "--json"])).stdout;
  await expect.poll(preview, waiting).toContain(`"${own}"`);
}

/** The source's connections live through the move. Returns the command's output when the remap has ended. */
async function move(cluster: TypedCluster, words: readonly string[], source: string, target: string): Promise<string> {
  const old = source === "vm-a" ? "first" : `moved to ${source}`;
  const moved = cluster.run("c1", words, { timeoutMs: 2 * waitMs });
  moved.catch(() => undefined);
  const lastServer = async () => (await cluster.client.report()).visits.at(-1)?.server;
  await expect.poll(lastServer, waiting).toBe(target);
  await cluster.connect(`moved to ${target}`, address);
  await cluster.expectAlive(old, source);
  await cluster.client.close(old);
  const { code, stdout, stderr } = await moved;
  expect(code, stderr).toBe(0);
  await expect
    .poll(() => cluster.done("c1", ["remaps", "show", address]), waiting)
    .toMatchObject({ target, outcome: "completed", flows: { cut: 0, lost: 0 } });
  return stdout;
}

it("docs/setup/aws.md resizes an instance, and no client fails (X1, X4, X13)", { timeout: 900_000 }, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-resize", edge: "cloud", env: providerEnvironment });
  await prepare(cluster);
  await cluster.connect("first", address);
  await cluster.client.visit(address, 200);
  await untilChosen(cluster, "vm-b", secondaryB);

  // Debian 12's version of the tool does not read the variable for the endpoint.
  const aws = (words: readonly string[]) =>
    shellAt(cluster, "c1", `aws ${words.join(" ")} --endpoint-url ${providerUrl}`);
  const steps: Readonly<Record<string, (words: readonly string[]) => Promise<unknown>>> = {
    "baton drain vm-a": async (words) => expectShownFor("baton drain vm-a", await move(cluster, words, "vm-a", "vm-b")),
    "aws ec2 stop-instances": async (words) => {
      await aws(words);
      await cluster.powerOff("vm-a");
      await cluster.expectAlive("moved to vm-b", "vm-b");
    },
    "aws ec2 start-instances": async (words) => {
      await aws(words);
      await cloud(cluster, { ownPublic: [primaryA, primaryB] });
      await cluster.powerOn("vm-a");
      await cluster.serve();
      await cluster.restart("vm-a", "agent");
    },
    "aws ec2": aws,
    "baton instances": () => untilConnected(cluster),
    "baton edges test": async (words) => {
      const { code, stdout } = await cluster.run("c1", [...words, "--config", cluster.at("c1", "coordinator.yaml")], {
        timeoutMs: 3 * waitMs,
      });
      expect(stdout).toContain(`vm-a can take ${address}: at ${secondaryA}; its firewall does not track TCP 0-65535`);
      expect(code).toBe(0);
      await untilChosen(cluster, "vm-a", secondaryA);
    },
    "baton resume vm-a": (words) => move(cluster, words, "vm-b", "vm-a"),
    "baton addresses": async (words) => expectShownFor("baton addresses", (await cluster.run("c1", words)).stdout),
  };
  for (const text of commands) {
    const step = Object.entries(steps).find(([start]) => text.startsWith(start))?.[1];
    if (step === undefined) throw new Error(`no step for ${text}`);
    await step(text.split(" ").slice(1));
  }

  await cluster.expectAlive("moved to vm-a", "vm-a");
  expect((await cluster.client.rest()).filter(({ failure }) => failure !== undefined)).toEqual([]);
  expect(await cloud(cluster)).toMatchObject({
    instances: { "vm-a": { state: "running", type: "m7i.large" } },
    knobs: { ownPublic: [primaryA, primaryB] },
    addresses: expect.arrayContaining([expect.objectContaining({ ip: address, holder: secondaryA })]),
  });
});
