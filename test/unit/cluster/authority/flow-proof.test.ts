/** Whose flow events a tracker takes (SPEC A8). */
import { describe, expect, it } from "vitest";
import { FlowProof, type ProvenEvent } from "../../../../src/cluster/authority/flow-proof.ts";
import type { Role } from "../../../../src/cluster/authority/role.ts";
import { encodeFlowEventBatch, senderOf } from "../../../../src/cluster/rpc/codec/flow-event-codec.ts";
import { type IdentityRequest, testAuthority, testIdentity } from "../../../support/identities.ts";

const nowMs = Date.now();
const hourMs = 3_600_000;
const authority = await testAuthority();

async function proofOf(role: Role, name: string, more: Partial<IdentityRequest> = {}): Promise<FlowProof> {
  return new FlowProof(await testIdentity(authority, { role, name, lifetimeMs: 48 * hourMs, ...more }));
}

function sent(by: FlowProof, sender: string, atMs = nowMs): ProvenEvent {
  const data = eventOf(sender);
  return { sender, data, proof: by.prove(data, atMs), storedAtMs: nowMs };
}

function eventOf(instance: string): Uint8Array {
  const boot = instance === "" ? "" : "00".repeat(16);
  return encodeFlowEventBatch({ instance, boot, shard: 1, sequence: 1n, body: { kind: "tick" } });
}

describe.each(["tracker", "agent"] as const)("a flow event at a tracker with the role %s (A8)", async (role) => {
  const tracker = await proofOf(role, "holder");
  const agent = await proofOf("agent", "vm-a");

  it("counts if its instance or a coordinator has signed it, and nobody has changed it", async () => {
    expect(await tracker.fault(sent(agent, "vm-a"))).toBeUndefined();
    expect(await tracker.fault(sent(await proofOf("coordinator", "c1"), ""))).toBeUndefined();
    expect(await tracker.fault({ ...sent(agent, "vm-a"), data: eventOf("vm-b") })).toContain("its signature is wrong");
  });

  it.each([
    ["agent", "vm-b", "the agent vm-a has posed as vm-b"],
    ["agent", "", "the agent vm-a has posed as a coordinator"],
    ["tracker", "vm-a", "the tracker vm-a has posed as vm-a"],
  ] as const)("is refused if the %s vm-a names %j", async (own, sender, fault) => {
    expect(await tracker.fault(sent(await proofOf(own, "vm-a"), sender))).toBe(fault);
  });

  it.each([-2, -24, 24])("is refused if its time is off by %i hours, as when it is published again", async (hours) => {
    expect(await tracker.fault(sent(agent, "vm-a", nowMs + hours * hourMs))).toContain("it was published again");
  });

  it("is refused with a certificate that is foreign, malformed or expired", async () => {
    const foreign = new FlowProof(await testIdentity(await testAuthority(), { role: "agent", name: "vm-a" }));
    const event = sent(foreign, "vm-a");
    for (const proof of [event.proof, "1.AAAA.AAAA", "?"])
      expect(await tracker.fault({ ...event, proof })).toContain("no certificate of this cluster");
    const old = await proofOf("agent", "vm-a", { atMs: nowMs - 49 * hourMs });
    expect(await tracker.fault(sent(old, "vm-a"))).toBe("the certificate of vm-a had expired");
  });

  it("is signed with the new certificate after a renewal", async () => {
    const identity = await testIdentity(authority, { role: "agent", name: "vm-a", atMs: nowMs - 2 * hourMs });
    const renewing = new FlowProof(identity);
    expect(await tracker.fault(sent(renewing, "vm-a"))).toContain("expired");
    identity.replace((await testIdentity(authority, { role: "agent", name: "vm-a" })).content);
    expect(await tracker.fault(sent(renewing, "vm-a"))).toBeUndefined();
  });

  it("without a proof counts only while the cluster becomes secure", async () => {
    const event = { ...sent(agent, "vm-a"), proof: "" };
    expect(await tracker.fault(event)).toBe("nothing proves that it comes from vm-a");
    const lenient = await proofOf(role, "holder", { trust: { plainAccepted: true, revoked: [] } });
    expect(await lenient.fault(event)).toBeUndefined();
  });

  it("names the sender that the decoder reads, also if the field is repeated", () => {
    const twice = Buffer.concat([eventOf("vm-a"), Buffer.from([0x0a, 4]), Buffer.from("vm-b")]);
    expect(senderOf(twice)).toBe("vm-b");
    expect(senderOf(Buffer.from([0xff]))).toBeUndefined();
  });
});
