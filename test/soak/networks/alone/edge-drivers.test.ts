/** Remaps behind the simulated provider, through the real drivers and the providers' own command-line tools. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../../services/lab/demo/baton.ts";
import { serviceOf, untilReady } from "../../../../services/lab/lab.ts";
import { batonProgram } from "../../../../services/lab/program-kind.ts";
import { killService, startService } from "../../../../services/lab/services.ts";
import { expectProgress, LiveTraffic, runLiveSuite } from "../../../system/edges/live-suite.ts";
import { holderAt, provider, strictKnobs } from "../../../system/edges/provider.ts";
import { rehearsed } from "../../../system/edges/rehearsed.ts";
import { LabFixture, until } from "../../../system/lab-fixture.ts";
import { inFull } from "../../extent.ts";

const [elastic, floating, secondary] = ["203.0.113.10", "203.0.113.11", "10.77.0.100"];
const waiting = { timeout: 120_000, interval: 1_000 };

/** "a return after the drain" shows what old entries do to a client that reuses a port. */
async function emptyFirewalls(fixture: LabFixture): Promise<void> {
  await fixture.exec("router1", "sh", "-c", "conntrack --delete --proto tcp || true");
}

describe("an edge with a driver", { timeout: 900_000 }, () => {
  let fixture: LabFixture;
  let traffic: LiveTraffic;

  beforeAll(async () => {
    fixture = await LabFixture.start("edge-cloud", { edge: "cloud", hosts: "real", instances: 3 });
  }, 300_000);
  afterAll(() => fixture?.[Symbol.asyncDispose]());
  beforeEach(async () => {
    await provider(fixture, strictKnobs);
    await emptyFirewalls(fixture);
    traffic = new LiveTraffic(fixture);
  });

  async function stored(address = elastic): Promise<{ instance: string; private: string }> {
    const all = (await fixture.baton("addresses")).json.at(-1) as {
      address: string;
      instance: string;
      private: string;
    }[];
    return all.find((each) => each.address === address) ?? { instance: "", private: "" };
  }

  /** Opens connections at the holder, and returns another instance. */
  async function prepare(): Promise<string> {
    const { instance } = await stored();
    await traffic.open(instance);
    return instance === "vm-a" ? "vm-b" : "vm-a";
  }

  async function expectAgreement(): Promise<void> {
    expect(await holderAt(fixture, elastic)).toBe((await stored()).private);
  }

  it.each([
    ["aws", elastic, 8],
    ["hetzner", floating, 5],
  ])("passes baton edges test: %s", async (name, address, checks) => {
    const config = ["--config", fixture.lab.directory.config("coordinator1")];
    const [program = "", ...args] = [...fixture.inside("coordinator1"), batonProgram, "edges", "test", name, address];
    const { stdout } = await promisify(execFile)(program, [...args, ...config], { timeout: waiting.timeout });
    expect(stdout.match(/^ok /gm)).toHaveLength(checks);
  });

  it("keeps connections of an Elastic IP to and fro and in a chain (X1, X4)", async () => {
    await provider(fixture, { windows: "ignored" });
    const first = await runLiveSuite(traffic);
    expect(first.channel).toMatchObject({ kind: "vxlan", provenMtu: 1450 });
    await expectAgreement();
  });

  it("serves new connections at an instance that still drains, long before the provider confirms the return (X4)", async () => {
    const { instance: source } = await stored();
    await traffic.move(await prepare());
    await provider(fixture, { confirmMs: 15_000, unmapped: "alias", windows: "ignored" });
    await traffic.move(source);
    await traffic.end();
  });

  it("keeps connections of Hetzner's floating IP to and fro and in a chain (X1, X4)", async () => {
    await provider(fixture, { flip: "gap", windows: "ignored" });
    await runLiveSuite(new LiveTraffic(fixture, { address: floating }), ["vm-b", "vm-c", "vm-a"]);
  });

  it("assigns and moves a secondary private address (X1, X4)", async () => {
    expect(await fixture.baton("addresses", "add", secondary, "--instance", "vm-a", "--edge", "aws")).toMatchObject({
      code: 0,
    });
    const own = new LiveTraffic(fixture, { address: secondary });
    await own.open("vm-a");
    await own.move("vm-b");
    await own.end();
    expect(await fixture.baton("addresses", "rm", secondary)).toMatchObject({ code: 0 });
    const elsewhere = await fixture.baton("addresses", "add", secondary, "--instance", "vm-a", "--edge", "aws");
    expect(elsewhere).toMatchObject({ code: 3, stderr: expect.stringContaining("at 10.77.0.12 (eni-vm-b)") });
  });

  it.each([
    ...inFull(["gap", "drop"], ["split", "drop"], ["clean", "alias"], ["in-first", "drop"], ["out-first", "drop"]),
    ["flap", "drop"],
    ["split", "alias"],
    ["clean", "snat"],
  ] as const)(
    "keeps connections through the flip %s, if packets of other machines meet %s (X4)",
    async (flip, unmapped) => {
      if (unmapped === "alias") traffic = new LiveTraffic(fixture, { aliased: true });
      const target = await prepare();
      await provider(fixture, { flip, unmapped, confirmMs: 1_000 });
      await traffic.move(target);
      await traffic.end();
    },
  );

  it("keeps connections through a flip that comes seconds after the call (X4)", async () => {
    const target = await prepare();
    await provider(fixture, { delayMs: 5_000 });
    await traffic.move(target);
    await traffic.end();
  });

  it("aborts after a refusal, waits after a limit of the rate, and looks up a timeout (X5)", async () => {
    const target = await prepare();
    await provider(fixture, { answers: ["refuse"] });
    const refused = await traffic.follow(await traffic.begin(target), "aborted");
    expect(refused.error?.message).toMatch(/UnauthorizedOperation.*ec2:AssociateAddress/);
    await traffic.expectAlive();
    const before = (await provider(fixture, { answers: ["throttle", "hang"] })).requests.length;
    await traffic.move(target);
    expect((await provider(fixture)).requests.length).toBe(before + 2);
    await expectAgreement();
    await traffic.end();
  });

  it("adopts a move in the provider's console with its TCP connections, and reports one to nowhere (X7)", async () => {
    await prepare();
    const before = (await provider(fixture, { move: elastic, to: "10.77.0.113" })).requests.length;
    await expect.poll(() => stored(), waiting).toMatchObject({ instance: "vm-c", private: "10.77.0.113" });
    // The store names vm-c before the driver has confirmed the move.
    const [adoption] = (await fixture.baton("remaps", "--open")).json.flat() as RemapJson[];
    await traffic.follow(adoption?.id ?? "", "draining");
    await traffic.expectVisitsAt("vm-c");
    await traffic.expectAlive({ udp: false });

    await provider(fixture, { move: elastic });
    const troubles = async () => JSON.stringify((await fixture.baton("instances")).json);
    await expect.poll(troubles, waiting).toContain(`edge aws has ${elastic} at no host instead of vm-c`);
    expect((await provider(fixture)).requests.length).toBe(before);
  });
});

describe("a return to an instance that still drains", { timeout: 900_000 }, () => {
  it("gets a warning, and baton rehearse finds out whether the network allows it", async () => {
    await using fixture = await LabFixture.start("edge-return", { edge: "cloud", hosts: "real" });
    const traffic = new LiveTraffic(fixture, { address: floating });
    const moveTo = (target: string, warns: boolean) => async () => {
      const { json } = await fixture.baton("remap", floating, "--to", target, "--dry-run");
      expect(JSON.stringify(json).includes("checks TCP windows")).toBe(warns);
      await traffic.follow(await traffic.begin(target), "draining");
    };
    const rehearse = () =>
      rehearsed(fixture.inside("client1"), [floating, "--return"], moveTo("vm-a", false), moveTo("vm-b", true));
    await provider(fixture, { windows: "ignored" });
    expect(await rehearse()).toMatchObject({ code: 0, kept: true });
    await traffic.end();
    await provider(fixture, { windows: "checked" });
    const { code, kinds } = await rehearse();
    expect(code).toBe(1);
    expect(kinds.find(({ faults }) => faults.length > 0)?.kind).toBe("TCP that asks, after the return");
  });
});

describe("a return after the drain", { timeout: 900_000 }, () => {
  it("stalls a connection only while the provider's firewall remembers an earlier one with its ports", async () => {
    await using fixture = await LabFixture.start("edge-reuse", { edge: "cloud", hosts: "real" });
    await provider(fixture, strictKnobs);
    const [traffic, client] = [new LiveTraffic(fixture, { address: floating }), fixture.client()];
    await client.visit(floating, 100);
    await expect.poll(async () => (await client.report()).visits.at(-1)?.server, waiting).toBe("vm-b");
    // One connection ends before the move. The other ends in the drain, so vm-b's firewall never sees its end.
    const [endedPort, drainedPort] = [(await client.rest()).at(-1)?.localPort ?? 0, 21_000];
    const download = { kind: "download", to: floating, count: 1, bytesPerSecond: 200_000 } as const;
    await client.open({ ...download, group: "drained", fromPort: drainedPort });
    const id = await traffic.begin("vm-a");
    await traffic.follow(id, "draining");
    await client.close("drained");
    await traffic.follow(id, "completed");
    await expect.poll(() => fixture.exec("client1", "ss", "-Htan", `sport = ${drainedPort}`), waiting).toBe("");
    for (const fromPort of [endedPort, drainedPort]) await client.open({ ...download, group: "reused", fromPort });
    await client.open({ ...download, group: "control", fromPort: 20_000 });
    await traffic.follow(await traffic.begin("vm-b"), "draining");
    await expectProgress(client, "control");
    const received = async () => (await client.report({ group: "reused" })).kinds[0]?.bytes;
    const before = await received();
    for (let round = 0; round < 10; round++) await expectProgress(client, "control");
    expect(await received()).toBe(before);
    await emptyFirewalls(fixture);
    await expectProgress(client, "reused");
  });
});

describe("a leader that is killed", { timeout: 900_000 }, () => {
  it("before, during and after a driver's call leaves the address where the store says (X5)", async () => {
    await using fixture = await LabFixture.start("edge-leader", { edge: "cloud" });
    await provider(fixture, strictKnobs);
    const traffic = new LiveTraffic(fixture);
    const coordinator = serviceOf(fixture.lab, "coordinator1");
    const calls = async () => (await provider(fixture)).requests.length;
    let [source, target] = ["vm-a", "vm-b"];
    for (const moment of ["before", "during", "after"] as const) {
      await emptyFirewalls(fixture);
      await traffic.open(source);
      const answers = { before: ["throttle"], during: ["hang"], after: [] } as const;
      const { requests } = await provider(fixture, { answers: [...answers[moment]], confirmMs: 3_000 });
      const id = await traffic.begin(target);
      await until("the call", waiting.timeout, async () => (await calls()) > requests.length);
      if (moment === "after")
        await fixture.follow(id, ({ waitingFor }) => /accepted|it is at/.test(JSON.stringify(waitingFor)));
      await killService(fixture.lab, coordinator, AbortSignal.timeout(30_000));
      await traffic.expectAlive();
      startService(fixture.lab, coordinator);
      await untilReady(fixture.lab, [coordinator], AbortSignal.timeout(60_000));
      const { targetPrivate } = await traffic.follow(id, "draining");
      expect(await holderAt(fixture, elastic), moment).toBe(targetPrivate);
      await traffic.expectVisitsAt(target);
      await traffic.expectAlive();
      await traffic.end();
      [source, target] = [target, source];
    }
  });
});
