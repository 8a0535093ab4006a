import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, uptime } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { DrainRequestFile } from "../../../src/floating/planned/drain-request.ts";
import { Plans } from "../../../src/floating/planned/plans.ts";
import { isPlannedReturn, nextReturnState, type ReturnState } from "../../../src/floating/planned/returns.ts";
import type { Role } from "../../../src/host/dataplane/floating/reports.ts";
import type { PeerSet } from "../../../src/host/dataplane/floating/sets.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

const [address, peer] = ["10.0.1.100", "10.0.1.12"] as [IpAddress, IpAddress];

function newHost() {
  const directory = { stateDirectory: mkdtempSync(join(tmpdir(), "baton-plans-")) };
  onTestFinished(() => rmSync(directory.stateDirectory, { recursive: true }));
  /** Starts an agent, and runs it for a minute. The peer's sets in `noted` have the address. */
  const rests = (role: Role, ...noted: PeerSet[]): boolean => {
    const ofPeer = (kind: PeerSet) => new Set(noted.includes(kind) ? [address] : []);
    const plans = new Plans(
      directory,
      { ofPeer, addressesIn: () => new Set() },
      { info: vi.fn(), error: vi.fn() },
      systemClock,
    );
    const roles = { of: () => role, isDraining: () => role === "draining" };
    for (let update = 0; update < 120; update++)
      plans.update([{ address, peers: [peer], keep: "planned" }], roles, new Set());
    return plans.resting.includes(address);
  };
  return { drainRequests: new DrainRequestFile(directory), rests };
}

test("a host stays prepared through its reboot and the address's return, until its peer has drained (Z11)", () => {
  const { drainRequests, rests } = newHost();
  expect(rests("holder", "released")).toBe(true);
  const drainRequest = drainRequests.announce({ held: [address], services: [] });
  expect(rests("holder", "released")).toBe(false);
  writeFileSync(drainRequests.path, JSON.stringify({ ...drainRequest, boot: "earlier" }));
  expect(drainRequests.read()?.phase).toBe("returning");
  // The phase begins with the boot, and this machine may have run for long.
  writeFileSync(drainRequests.path, JSON.stringify({ ...drainRequests.read(), sinceUptimeMs: uptime() * 1_000 }));
  expect(rests("idle", "holding")).toBe(false);
  expect(rests("holder", "released", "plans", "answering")).toBe(false);
  expect(rests("holder", "released")).toBe(true);
  expect(rests("idle", "holding")).toBe(true);
});

test("a peer stays prepared while the host is off and while it drains itself, but not for a host that has died", () => {
  const { rests } = newHost();
  expect(rests("holder", "plans", "leaves")).toBe(false);
  expect(rests("draining", "holding")).toBe(false);
  expect(rests("holder", "plans")).toBe(true);
});

test("a host stops waiting for an address that does not come back", () => {
  const { drainRequests, rests } = newHost();
  drainRequests.announce({ held: [address], services: [] });
  drainRequests.withdraw();
  expect(rests("idle", "holding")).toBe(false);
  // The clock has been set.
  writeFileSync(drainRequests.path, JSON.stringify({ ...drainRequests.read(), since: new Date(Date.now() - 601_000) }));
  expect(rests("idle", "holding")).toBe(false);
  // Version 0.4.0 has written only the date.
  writeFileSync(drainRequests.path, JSON.stringify({ ...drainRequests.read(), sinceUptimeMs: undefined }));
  expect(rests("idle", "holding")).toBe(true);
});

test("a wish that is kept across boots ends only when it is withdrawn", () => {
  const { drainRequests } = newHost();
  const phaseAfterBoot = () => {
    const drainRequest = drainRequests.announce({ held: [address], services: [] });
    writeFileSync(drainRequests.path, JSON.stringify({ ...drainRequest, boot: "earlier" }));
    return drainRequests.read()?.phase;
  };
  drainRequests.announce({ held: [address], services: [] });
  drainRequests.keepAcrossBoots();
  expect(phaseAfterBoot()).toBe("leaving");
  drainRequests.withdraw();
  expect(phaseAfterBoot()).toBe("returning");
});

function preparedPeer() {
  const directory = { stateDirectory: mkdtempSync(join(tmpdir(), "baton-plans-")) };
  onTestFinished(() => rmSync(directory.stateDirectory, { recursive: true }));
  const addresses = [address, "10.0.3.100" as IpAddress];
  const entries = addresses.map((each) => ({ address: each, peers: [peer], keep: "planned" as const }));
  let noted: PeerSet[] = [];
  let nowMs = 0;
  const pending = new Set<IpAddress>();
  const kernel = {
    ofPeer: (kind: PeerSet) => new Set(noted.includes(kind) ? addresses : []),
    addressesIn: () => undefined,
  };
  const plans = new Plans(
    directory,
    kernel,
    { info: vi.fn(), error: vi.fn() },
    { ...systemClock, monotonicMs: () => nowMs },
  );
  const run = (seconds: number, role: Role, ...sets: PeerSet[]) => {
    noted = sets;
    const roles = { of: () => role, isDraining: (each: IpAddress) => role === "draining" && each === address };
    for (let update = 0; update < 2 * seconds; update++, nowMs += 500) plans.update(entries, roles, pending);
  };
  run(5, "holder", "plans", "leaves");
  return { plans, run, pending };
}

test.each([
  [4, true],
  [12, false],
])("an address leaves %i s after the peer has resumed: planned is %s (Z10)", (seconds, isPlanned) => {
  const { plans, run } = preparedPeer();
  run(seconds, "holder", "plans", "answering");
  run(60, "draining", "holding");
  expect(plans.isPlanned(address)).toBe(isPlanned);
});

test("an inner gateway's address rests only when the clients' address has drained (Z11)", () => {
  const { plans, run } = preparedPeer();
  run(60, "draining", "holding");
  expect(plans.resting).toEqual([]);
  run(60, "idle", "holding");
  expect(plans.resting).toHaveLength(2);
});

test("a return without connections rests only when its clients have been judged (Z11, V31)", () => {
  const { plans, run, pending } = preparedPeer();
  pending.add(address);
  run(7, "idle", "holding");
  pending.clear();
  run(4, "idle", "holding");
  expect(plans.has(address)).toBe(true);
  run(2, "idle", "holding");
  expect(plans.has(address)).toBe(false);
});

const holding = { peerLeaves: true, isDraining: false };
const failingOver = { peerLeaves: true, isDraining: true };
const returning = { peerLeaves: false, isDraining: true };

test.each([
  ["the peer has resumed", true, [holding, returning]],
  ["the address is quicker than the peer's report", true, [holding, failingOver, returning]],
  ["the peer was still drained", false, [holding, failingOver, failingOver, failingOver, returning]],
  ["no peer has drained", false, [returning]],
])("an address leaves, and %s: planned is %s (Z10)", (_, isPlanned, updates) => {
  expect(isPlannedReturn(updates.reduce<ReturnState>(nextReturnState, undefined))).toBe(isPlanned);
});
