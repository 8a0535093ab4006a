import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { callAccess } from "../../../src/cluster/authority/call-access.ts";
import { InventoryServiceService } from "../../../src/cluster/gen/baton/v1/inventory.ts";
import { RemapServiceService } from "../../../src/cluster/gen/baton/v1/remap.ts";
import { StatusServiceService } from "../../../src/cluster/gen/baton/v1/status.ts";
import { type Service, serveGrpc } from "../../../src/cluster/rpc/server/server.ts";
import { testAuthority, testIdentity } from "../../support/identities.ts";
import { socketDirectory } from "../cluster/rpc/fake-remaps.ts";
import { baton } from "./baton.ts";
import { serveCluster } from "./fake-cluster.ts";

describe("baton status", () => {
  it("judges what a coordinator of 0.2.0 lists, and says what it can't know", async () => {
    using directory = socketDirectory();
    const env = { BATON_ENDPOINT: directory.endpoint("c.sock") };
    await using _cluster = await serveCluster(env.BATON_ENDPOINT);
    const { out } = await baton(["status", "--json"], env);
    expect(JSON.parse(out)).toMatchObject({
      singleFailuresComplete: false,
      findings: expect.arrayContaining([expect.objectContaining({ id: "old-coordinator" })]),
      parts: expect.arrayContaining([{ part: "agents", running: 1, total: 1, versions: { "1": ["vm-a"] } }]),
    });
  });

  it("exits with 4 if no coordinator answers, and prints JSON all the same", async () => {
    using directory = socketDirectory();
    const { code, out } = await baton(["status", "--json"], { BATON_ENDPOINT: directory.endpoint("c.sock") });
    expect([code, JSON.parse(out)]).toMatchObject([4, { health: "unknown", findings: [{ id: "no-answer" }] }]);
  });
});

it("an empty listing says that nodes are held back, and keeps its JSON", async () => {
  using directory = socketDirectory();
  const env = { BATON_ENDPOINT: directory.endpoint("c.sock") };
  await using _cluster = await serveCluster(env.BATON_ENDPOINT, { floating: [], instance: { heldBack: "why" } });
  expect((await baton(["addresses", "--floating"], env)).out).toMatch(/^vm-a is held back.*\nnext: /);
  const json = await baton(["addresses", "--floating", "--json"], env);
  expect(json).toEqual({ code: 0, out: "[]\n", err: expect.stringContaining("vm-a is held back") });
});

describe("a command that knows no coordinator", () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "baton-host-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("asks those of its host for status, and says what the host knows if they don't answer", async () => {
    const [env, endpoint] = [{ BATON_DIRECTORY: directory }, `unix:${directory}/c.sock`];
    writeFileSync(
      join(directory, "agent.yaml"),
      `name: vm-a\ncoordinators: ["${endpoint}"]\nstateDirectory: ${directory}`,
    );
    writeFileSync(join(directory, "state"), "damaged");
    expect(await baton(["status"], env)).toMatchObject({
      code: 4,
      out: expect.stringMatching(/state can't be read.*the agent vm-a/s),
    });
    await using _cluster = await serveCluster(endpoint);
    expect((await baton(["status"], env)).out).toMatch(/^vm-a +agent +up /m);
  });

  it("says what the host knows, and what to do, if a coordinator refuses an agent as 0.3.0 does", async () => {
    const present = { ...callAccess };
    onTestFinished(() => void Object.assign(callAccess, present));
    for (const call of Object.keys(present).filter((name) => /(GetStatus|List(Remaps|Instances|Gateways))$/.test(name)))
      Object.assign(callAccess, { [call]: present["baton.v1.RemapService/GetRemap"] });
    const authority = await testAuthority();
    await using server = await serveGrpc({
      endpoints: ["127.0.0.1:0"],
      services: [StatusServiceService, InventoryServiceService, RemapServiceService].map((one): Service => [one, {}]),
      identity: await testIdentity(authority, { role: "coordinator", name: "c1" }),
      signal: new AbortController().signal,
    });
    const [identity, coordinators] = [join(directory, "agent.json"), server.endpoints];
    const { content } = await testIdentity(authority, { role: "agent", name: "vm-b" });
    writeFileSync(identity, JSON.stringify({ ...content, coordinators }), { mode: 0o600 });
    writeFileSync(join(directory, "agent.yaml"), JSON.stringify({ name: "vm-b", identity, coordinators }));
    const { code, out, err } = await baton(["status", "--json"], { BATON_DIRECTORY: directory });
    expect(err).toMatch(/^next: .*on a control host, or upgrade the coordinators$/m);
    expect([code, JSON.parse(out)]).toMatchObject([
      3,
      { health: "unknown", host: { services: [{ role: "agent", name: "vm-b" }] } },
    ]);
  });

  it.each([
    ["status", "none", "", /in no cluster.*baton init/],
    [
      "addresses",
      "agent",
      "identity: a.json\ncoordinators: [c1:7400]",
      /^(?!.*lab).*the control host c1,.*baton users add/s,
    ],
    ["remaps", "gateway", "coordinators: [c1:7400, c2:7400]", /BATON_ENDPOINT=c1:7400,c2:7400/],
    ["addresses", "agent", "floating: []", /no cluster: {2}baton floating/],
    ["addresses", "coordinator", "identity: c.json", /as root/],
  ])("%s on a host with the service %s says how to get one", async (command, service, settings, advice) => {
    writeFileSync(join(directory, `${service}.yaml`), settings);
    const result = await baton([command], { BATON_DIRECTORY: directory });
    expect(result).toMatchObject({ code: 2, err: expect.stringMatching(advice) });
  });
});
