/** The texts below are those of version 0.5.0. Never change one: members of that version send them, and decide by them. */
import { describe, expect, it } from "vitest";
import { dateRefusal, refusalOf, revokedRefusal } from "../../../src/cluster/authority/call-access.ts";
import type { Cause } from "../../../src/core/api/cause.ts";
import {
  checkIn,
  lockHolderText,
  pidIn,
  receivedCause,
  requesterFor,
  type TextKind,
} from "../../../src/core/api/released-phrases.ts";
import { type Use, useCause, useText } from "../../../src/core/api/use.ts";

const released: readonly (readonly [TextKind, string, Cause | undefined])[] = [
  ["refusal", "the certificate of vm-a is revoked", "revoked"],
  ["refusal", "the certificate of the server c1 is revoked", undefined],
  ["refusal", "the certificate is not valid now (CERT_HAS_EXPIRED): check the clocks of both hosts", "clock"],
  ["refusal", "vm-b has the role agent, and baton.v1.StatusService/GetStatus is for coordinator", "role"],
  ["wait", "to report its open connections; it is not connected", "source-offline"],
  ["wait", "to report its open connections", undefined],
  ["heldBack", "the store was restored", "roll-call"],
  [
    "heldBack",
    "the store was restored, and the leader waits to hear from the members: wait a few seconds",
    "roll-call",
  ],
  ["heldBack", "its state is from c1 in term 4, but the store has no such term", undefined],
  ["inUse", "vm-a is in use: it holds the floating address 10.0.1.100", "floating-in-use"],
  ["inUse", "vm-a is in use: 203.0.113.10 is mapped to vm-a", "address-in-use"],
  ["trouble", "203.0.113.10 has no healthy standby: vm-b is not connected", "no-standby"],
  ["trouble", "no connection to NATS", undefined],
];

describe("a text of version 0.5.0", () => {
  it.each(released)("has its cause: %s, %s", (kind, text, cause) => {
    expect(receivedCause(kind, text, undefined)).toBe(cause);
    expect(receivedCause(kind, text, "")).toBe(cause);
  });

  it.each(released)("does not count beside a cause, known or not: %s, %s", (kind, text) => {
    expect(receivedCause(kind, text, "disk")).toBe("disk");
    expect(receivedCause(kind, text, "of-a-later-version")).toBe("other");
    expect(receivedCause(kind, text, "constructor")).toBe("other");
  });
});

describe("version 0.5.0 finds its phrase", () => {
  it("in the refusals of certificates and roles", () => {
    const subject = { role: "agent", name: "vm-b" } as const;
    const ofRole = refusalOf({ kind: "certified", subject }, "baton.v1.RemapService/CreateRemap", false);
    const refusals = [revokedRefusal("vm-b"), dateRefusal("CERT_HAS_EXPIRED"), ofRole];
    expect(refusals.map((refusal) => refusal?.cause)).toEqual(["revoked", "clock", "role"]);
    for (const refusal of refusals) expect(receivedCause("refusal", refusal?.text ?? "", "")).toBe(refusal?.cause);
  });

  it.each<Use["kind"]>([
    ...(["holds", "taken", "relays", "arriving", "leaving"] as const),
    ...(["floating", "floating-connections", "floating-packets"] as const),
  ])("in the text of the use %s, which is also all that the store has", (kind) => {
    const use = { instance: "vm-a", address: "10.0.1.100", kind };
    expect(receivedCause("inUse", useText(use), "")).toBe(useCause(use));
  });

  it("in the requester of a remap that a check has caused", () => {
    expect(requesterFor("tcp:443")).toBe("check tcp:443");
    expect([checkIn("check tcp:443"), checkIn("alice")]).toEqual(["tcp:443", undefined]);
  });

  it("in the answer of the process that holds the kernel's lock", () => {
    expect(lockHolderText("agent vm-a", 4711)).toBe("agent vm-a (process 4711)");
    expect([pidIn("agent vm-a (process 4711)"), pidIn("another baton process")]).toEqual([4711, undefined]);
  });
});
