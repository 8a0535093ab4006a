/** A remap between hosts that pass their connections on (SPEC D33 to D35). Each test continues the one before. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { serviceOf } from "../../../services/lab/lab.ts";
import { pauseService, resumeService } from "../../../services/lab/services.ts";
import { protocols } from "../../../src/core/flow/flow.ts";
import { families, soon } from "../dual-lab.ts";
import { addressesOf } from "../lab-fixture.ts";
import { Conversations, cutAll, expectServerReset, untilUdpSettled } from "./conversations.ts";
import { kinds, outside, PassingLab, serverOf, servers, sourceOnly } from "./passing-lab.ts";

export const setUpMs = 180_000;

export function translatedRemaps(theme: string, options: readonly string[]): void {
  // The backend's end of a connection through the gateway has a port that stays.
  const served = [...Object.values(kinds), ...(options.includes("--port") ? [] : [outside])];
  const oldFlows = protocols.length * served.length;
  let lab: PassingLab;
  let old: Conversations;
  let logs: Conversations;

  beforeAll(async () => {
    lab = await PassingLab.start(theme);
    old = await Conversations.open(lab.client, servers("vm-a", served));
    await old.expectAnswers("before");
    logs = await Conversations.open(lab.client, servers("vm-a"), { over: ["udp"] });
    await logs.say("log before");
  }, setUpMs);

  afterAll(() => lab?.[Symbol.asyncDispose]());

  it("counts translated connections in the preview (D33)", async () => {
    for (const family of families) {
      const preview = () =>
        lab.dual.fixture.baton("remap", addressesOf[family].publicAddress, "--to=vm-b", "--dry-run");
      await expect.poll(async () => (await preview()).json, soon).toMatchObject([{ flows: oldFlows }]);
    }
  });

  it("keeps them at their backends, also if the backend sends first (D33)", async () => {
    await lab.dual.remap("vm-b", ...options);
    await logs.say("log during the switch");
    for (const backend of new Set(served.map((kind) => lab.backend("vm-a", kind)))) await backend.call("push", "news");
    await old.expectHeard("news");
    await old.expectAnswers("after");
    for (const id of lab.dual.remaps)
      expect((await lab.dual.fixture.show(id)).flows).toMatchObject({ atSwitch: oldFlows });
  });

  it("gives new ones to the target's backends, and senders that get no answer too (D34, U2)", async () => {
    await untilUdpSettled(() => lab.dual.fixture.nft("vm-b", "list sets inet"));
    const fresh = await Conversations.open(lab.client, servers("vm-b"));
    await fresh.expectAnswers("hello");
    await fresh.close();
    await logs.say("log after");
    for (const kind of Object.values(kinds)) {
      const heard = () => lab.backend("vm-b", kind).call("heardBy", serverOf("vm-b", kind));
      await expect.poll(async () => (await heard()).filter((text) => text === "udp log after"), soon).toHaveLength(2);
    }
  });

  if (options.length === 0)
    it("keeps old ones from the target's backends while its rules are missing (D15)", () =>
      expectAnswersWithoutRules(lab, old.withoutUdp()));

  it("gives the source new connections to a port that only it publishes (D22, D34)", async () => {
    const late = await Conversations.open(lab.client, servers("vm-a", [sourceOnly]));
    // A relay learns from the refusal of the first datagram that its holder does not listen.
    await (options.includes("--steer") ? late.repeatUntilAnswered("hello") : late.expectAnswers("hello"));
    await late.close();
  });

  it("resets both ends at a cut, although neither sends, and counts the connections as cut (D35)", async () => {
    const reports = await cutAll(lab.dual.fixture, lab.dual.remaps);
    await old.expectReset();
    for (const kind of served) await expectServerReset(lab.backend("vm-a", kind), serverOf("vm-a", kind));
    // The UDP flow of the previous test is still open.
    for (const report of reports) {
      expect(report).toMatchObject({ outcome: "cut", flows: { cut: oldFlows + 1, remaining: 0, lost: 0 } });
      expect(JSON.stringify(report)).not.toContain("could not reset");
    }
  });
}

/** Meanwhile the target's kernel picks up the connections, and its NAT would translate them. */
async function expectAnswersWithoutRules({ dual: { fixture } }: PassingLab, connections: Conversations): Promise<void> {
  const agent = serviceOf(fixture.lab, "agent-vm-b");
  const count = "type filter hook prerouting priority mangle; ct state new tcp flags & syn == 0 counter";
  await fixture.nft("vm-b", `table inet seen { chain picked_up { ${count}; }; }`);
  await pauseService(fixture.lab, agent, AbortSignal.timeout(soon.timeout));
  try {
    await fixture.nft("vm-b", "delete table inet baton; add table netdev baton; delete table netdev baton");
    await connections.say("without rules");
    await expect.poll(() => fixture.nft("vm-b", "list table inet seen"), soon).toMatch(/packets [1-9]/);
  } finally {
    resumeService(fixture.lab, agent);
  }
  await connections.expectHeard("without rules");
}
