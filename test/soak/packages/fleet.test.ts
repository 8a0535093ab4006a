/** Runs the loop and the Ansible play of docs/operations/fleet.md, as they are written there, while clients connect. */
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { outsideEndpoints } from "../../../services/lab/config-files.ts";
import { repositoryRoot } from "../../check/files.ts";
import { OperatedLab } from "../../system/operated-lab.ts";
import { blockWith } from "../../walkthrough/quotes.ts";

const hosts = ["vm-a", "vm-b", "vm-c"];
const directory = mkdtempSync(join(tmpdir(), "baton-fleet-"));
const log = join(directory, "upgraded");
let lab: OperatedLab;

beforeAll(async () => {
  lab = await OperatedLab.start("fleet", { instances: 3 });
  // In place of an upgrade: notes what the instance still has, and kills its agent and all its clients' connections.
  const { name } = lab.fixture.lab.plan.options;
  const upgrade = `#!/bin/sh -e
echo "$1 $(baton addresses --instance "$1" --json)" >>${log}
baton lab kill "agent-$1" --name ${name}
ip netns exec "${name}-$1" ss -K dst 198.51.100.0/24
baton lab start "agent-$1" --name ${name}
`;
  writeFileSync(join(directory, "ssh"), upgrade, { mode: 0o755 });
}, 240_000);

afterAll(async () => {
  await lab?.[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true });
});

async function expectUpgrade(command: string, ...args: readonly string[]): Promise<void> {
  const { plan, directory: files } = lab.fixture.lab;
  const env = {
    ...process.env,
    PATH: `${directory}:${join(repositoryRoot, "bin")}:${process.env["PATH"]}`,
    BATON_ENDPOINT: outsideEndpoints(plan, files).join(),
    ANSIBLE_HOME: directory,
    ANSIBLE_TRANSPORT: "local",
    ANSIBLE_REMOTE_TEMP: directory,
    LC_ALL: "C.UTF-8",
  };
  const places = async () => (await lab.calls.listAddresses()).map(({ address, instance }) => [address, instance]);
  const before = await places();
  writeFileSync(log, "");
  const client = lab.fixture.client();
  await client.visit(lab.address, 50);
  await promisify(execFile)(command, args, { env, cwd: directory });
  const visits = await client.rest();
  expect(readFileSync(log, "utf8")).toBe(hosts.map((host) => `${host} []\n`).join(""));
  expect(await places()).toEqual(before);
  expect((await lab.calls.listInstances()).filter(({ cordoned }) => cordoned)).toEqual([]);
  expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
  expect(new Set(visits.map(({ server }) => server)).size).toBeGreaterThan(1);
}

describe("the upgrade of a fleet (V7)", { timeout: 600_000 }, () => {
  it("works as a loop", () => expectUpgrade("sh", "-c", blockWith("docs/operations/fleet.md", "for host in")));

  it("works as an Ansible play", async () => {
    writeFileSync(join(directory, "play.yaml"), blockWith("docs/operations/fleet.md", "delegate_to"));
    const variables = { upgrade: "ssh {{ inventory_hostname }}", ansible_python_interpreter: "/usr/bin/python3" };
    const inventory = ["--inventory", hosts.join()];
    await expectUpgrade("ansible-playbook", ...inventory, "--extra-vars", JSON.stringify(variables), "play.yaml");
  });
});
