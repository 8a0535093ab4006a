/** The renewal of a certificate while the coordinator that signs it is behind the one that tells the time. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { issue } from "../../../../src/cluster/authority/certificate.ts";
import { Renewal } from "../../../../src/cluster/rpc/client/renewal.ts";
import { testAuthority, testIdentity } from "../../../support/identities.ts";

const dayMs = 86_400_000;
const lifetimeMs = 30 * dayMs;
const checkIntervalMs = 10_000;

async function memberWithLateSigner(signal: AbortSignal) {
  const authority = await testAuthority("test", Date.now() - lifetimeMs);
  const subject = { role: "agent", name: "vm-a" } as const;
  const signer = { behindMs: 16 * dayMs, signed: 0 };
  const identity = await testIdentity(authority, { ...subject, atMs: Date.now() - signer.behindMs, lifetimeMs });
  const call = (_client: unknown, _method: string, { publicKey }: Pick<Parameters<typeof issue>[1], "publicKey">) => {
    signer.signed++;
    return issue(authority, { subject, publicKey, nowMs: Date.now() - signer.behindMs, lifetimeMs });
  };
  const renewal = new Renewal({ identity, coordinators: { call } as never, endpoints: () => [] });
  let elapsedMs = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => elapsedMs);
  onTestFinished(() => clock.mockRestore());
  const runFor = async (durationMs: number) => {
    for (const endMs = elapsedMs + durationMs; elapsedMs < endMs; elapsedMs += checkIntervalMs)
      await renewal.follow({ authority: "", rotating: false, nowMs: BigInt(Date.now()) }, signal);
  };
  return { signer, runFor, daysLeft: () => Math.round((identity.expiresAtMs - Date.now()) / dayMs) };
}

describe("a new certificate that is due at once", () => {
  it("is renewed again soon if the clocks differed only briefly", async ({ signal }) => {
    const { signer, runFor, daysLeft } = await memberWithLateSigner(signal);
    await runFor(checkIntervalMs);
    expect([signer.signed, daysLeft()]).toEqual([1, 14]);
    signer.behindMs = 0;
    await runFor(checkIntervalMs);
    expect([signer.signed, daysLeft()]).toEqual([2, 30]);
  });

  it("is renewed once an hour if the clocks keep differing", async ({ signal }) => {
    const { signer, runFor } = await memberWithLateSigner(signal);
    await runFor(2 * 3_600_000);
    expect(signer.signed).toBeLessThanOrEqual(10);
    signer.signed = 0;
    await runFor(3 * 3_600_000);
    expect(signer.signed).toBe(3);
  });
});
