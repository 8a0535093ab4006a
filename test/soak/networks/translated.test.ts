/** Hosts that pass connections on, with the options of a remap that CI leaves out. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { protocols } from "../../../src/core/flow/flow.ts";
import { families } from "../../system/dual-lab.ts";
import { addressesOf } from "../../system/lab-fixture.ts";
import { Conversations, cutAll, expectServerReset } from "../../system/translated/conversations.ts";
import { kinds, PassingLab, serverOf, servers, sourceOnly } from "../../system/translated/passing-lab.ts";
import { setUpMs, translatedRemaps } from "../../system/translated/translated-remaps.ts";

const ports = [...Object.values(kinds), sourceOnly].flatMap(({ port }) => protocols.map((name) => `${name}/${port}`));

describe.each([
  { name: "relay", options: ["--steer", "source"] },
  { name: "direct", options: ["--return", "direct"] },
  { name: "tunnel", options: ["--channel", "vxlan"] },
  { name: "ports", options: ["--port", ports.join(",")] },
])("a remap of translated connections: $name", ({ name, options }) => translatedRemaps(`nat${name}`, options));

describe("resets of translated connections", () => {
  const [container, pod] = [kinds["a container"], kinds["a pod of a third machine"]];
  const silence = "table inet silent { chain i { type filter hook input priority 0; meta l4proto tcp drop; }; }";
  const overTcp = { over: ["tcp"] } as const;
  let lab: PassingLab;

  beforeAll(async () => {
    lab = await PassingLab.start("natresets");
  }, setUpMs);

  afterAll(() => lab?.[Symbol.asyncDispose]());

  it("reach both ends with --no-follow (D35)", async () => {
    const old = await Conversations.open(lab.client, servers("vm-a"), overTcp);
    await old.expectAnswers("before");
    for (const family of families) {
      const options = ["--to=vm-b", "--no-follow", "--yes", "--wait=completed"];
      const result = await lab.dual.fixture.baton("remap", addressesOf[family].publicAddress, ...options);
      expect(result.json.at(-1)).toMatchObject({ phase: "completed" });
    }
    await old.expectReset();
    for (const kind of Object.values(kinds)) await expectServerReset(lab.backend("vm-a", kind), serverOf("vm-a", kind));
  });

  it("reach the client of a dead backend, and are reported as missing if no end answers (D35, R11)", async () => {
    const { fixture } = lab.dual;
    const [orphans, unreachable] = [
      await Conversations.open(lab.client, servers("vm-b", [pod]), overTcp),
      await Conversations.open(lab.client, servers("vm-b", [container]), overTcp),
    ];
    for (const group of [orphans, unreachable]) await group.expectAnswers("before");
    await lab.dual.remap("vm-a");
    for (const machine of ["vm-b", "tracker1"] as const) lab.pod(machine).exec("nft", silence);
    await fixture.nft("client1", silence.replace("meta l4proto tcp", `tcp sport ${container.port}`));
    const reports = await cutAll(fixture, lab.dual.remaps);
    await orphans.expectReset();
    const remarks = [expect.stringContaining("vm-b could not reset 1 ")];
    for (const report of reports) expect(report).toMatchObject({ outcome: "cut", flows: { cut: 2 }, remarks });
  });
});

describe("a gradual remap of translated connections", () => {
  const [container, pod] = [kinds["a container"], kinds["a pod of a third machine"]];
  const overTcp = { over: ["tcp"] } as const;
  let lab: PassingLab;

  beforeAll(async () => {
    lab = await PassingLab.start("natgradual");
  }, setUpMs);

  afterAll(() => lab?.[Symbol.asyncDispose]());

  it("keeps new ones at the source by a share, cuts those of one port, and then the others gradually (D40, R24)", async () => {
    const { fixture } = lab.dual;
    const first = await Conversations.open(lab.client, servers("vm-a", [container]), overTcp);
    await first.expectAnswers("before");
    await lab.dual.remap("vm-b", "--share", "0%", "--cut-over", "2s");
    const others = await Conversations.open(lab.client, servers("vm-a", [pod]), overTcp);
    await others.expectAnswers("with a share");
    for (const id of lab.dual.remaps) await fixture.baton("remaps", "cut", id, "--port", `tcp/${container.port}`);
    await first.expectReset();
    await expectServerReset(lab.backend("vm-a", container), serverOf("vm-a", container));
    await others.expectAnswers("after the first cut");
    const reports = await cutAll(fixture, lab.dual.remaps);
    await others.expectReset();
    for (const report of reports) expect(report).toMatchObject({ outcome: "cut", flows: { cut: 2, lost: 0 } });
  });

  it("closes idle ones at both ends (R24)", async () => {
    const idle = await Conversations.open(lab.client, servers("vm-b", [container]), overTcp);
    await idle.expectAnswers("before");
    await lab.dual.remap("vm-a", "--close-idle", "2s");
    await idle.expectReset();
    await expectServerReset(lab.backend("vm-b", container), serverOf("vm-b", container));
  });
});
