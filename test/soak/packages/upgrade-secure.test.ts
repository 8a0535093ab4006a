/** A secure cluster of version 0.4.0, and a program that was written for it. Each test continues the one before. */
import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapMessage } from "../../../src/core/api/remap-json.ts";
import { repositoryRoot } from "../../check/files.ts";
import { releases, unpackCheckout } from "../../support/checkout.ts";
import { endDrain } from "../../system/secure/grown-cluster.ts";
import { untilListed } from "../../system/secure/restoring.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { type LibraryUser, startLibraryUser } from "./library-user.ts";
import { quickly, UpgradedCluster } from "./upgraded-cluster.ts";

const taken = "10.77.0.110";
const resources = new AsyncDisposableStack();
let released: string;
let cluster: TypedCluster;
let steps: UpgradedCluster;
let takeover: RemapMessage;
let programs: readonly LibraryUser[];

/** vm-b loses its power while nobody leads. vm-a takes its address, and gets the connections `group`. */
async function takeOver(group: string): Promise<RemapMessage> {
  await cluster.stop("c1", "coordinator");
  await cluster.powerOff("vm-b");
  await cluster.done("vm-a", ["addresses", "take", taken, "--directory", cluster.at("vm-a")]);
  await cluster.powerOn("vm-b");
  await cluster.connect(group, taken);
  await cluster.restart("c1", "coordinator");
  await cluster.restart("vm-b", "agent");
  let id = "";
  await untilListed<RemapMessage>(cluster, "c1", ["remaps"], ([newest]) => {
    expect(newest).toMatchObject({ address: taken, target: "vm-a", requestedBy: "failover", phase: "completed" });
    id = newest?.id ?? "";
  });
  await steps.untilConnected();
  return await cluster.done("c1", ["remaps", "show", id]);
}

async function expectTakeover(group: string): Promise<void> {
  // No version stores the channel's reason and fast path.
  const channel = expect.objectContaining({ kind: takeover.channel?.kind });
  expect(await steps.baton("remaps", "show", takeover.id)).toEqual({ ...takeover, channel });
  expect(await steps.baton("addresses")).toContainEqual(expect.objectContaining({ address: taken, instance: "vm-a" }));
  await cluster.expectAlive(group, "vm-a");
}

const startProgram = (checkout: string, address: string): LibraryUser =>
  resources.use(startLibraryUser(cluster, checkout, cluster.at("deploy.json"), address));

beforeAll(async () => {
  released = resources.use(await unpackCheckout(releases["0.4.0"])).root;
  cluster = resources.use(await TypedCluster.create({ name: "baton-t-upsec", edge: "lan" }));
  steps = new UpgradedCluster(cluster, released);
  await steps.start();
  const identity = await cluster.done("c1", ["users", "add", "deploy", "--role", "operate"]);
  writeFileSync(cluster.at("deploy.json"), JSON.stringify(identity), { mode: 0o600 });
  await steps.baton("addresses", "add", taken, "--instance", "vm-b", "--edge", "lan");
  takeover = await takeOver("taken");
  await steps.fillAndBackUp();
}, 5 * waitMs);

afterAll(() => resources.disposeAsync());

describe("a secure cluster of version 0.4.0 with a takeover, a group, a standby, a cordon and an open ramp", () => {
  it("serves a program with its own libraries, and with this version's", async () => {
    programs = [startProgram(released, "10.77.0.111"), startProgram(repositoryRoot, "10.77.0.112")];
    await Promise.all(programs.map((program) => program.expectWorking()));
  });

  it("loses nothing in an upgrade", async () => {
    await steps.upgrade();
    await expectTakeover("taken");
  });

  it("then serves both programs, whose subscriptions have continued", async () => {
    await Promise.all(programs.map((program) => program.expectWorking()));
    for (const program of programs) await program[Symbol.asyncDispose]();
  });

  it("loses nothing when this version restores its backup on a new host (Y1)", async () => {
    await steps.restore();
    await expectTakeover("taken");
    await steps.endRampAndCordon();
  });

  it("moves the taken address, and adopts another takeover, which the old libraries read", async () => {
    await steps.baton("remap", taken, "--to", "vm-b", ...quickly, "--wait", "draining");
    await cluster.expectAlive("taken", "vm-a");
    await endDrain(cluster, "c1", "taken");
    const { takenOverAt, clients, ...knownBefore } = await takeOver("taken again");
    expect(takenOverAt).toBeDefined();
    expect(clients).toBeDefined();
    takeover = knownBefore;
    await using program = startProgram(released, "10.77.0.113");
    await program.expectWorking();
  });

  it("goes back to a coordinator of version 0.4.0 with that takeover in its store (F15)", async () => {
    await steps.goBack();
    await expectTakeover("taken again");
  });
});
