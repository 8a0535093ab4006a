/**
 * Runs `FloatingAgent` on a kernel in memory, with its real address list, plans and roles. The kernel and the state directory
 * outlive an agent, so a test can restart it.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pino from "pino";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { AddressList } from "../../../src/floating/address-list.ts";
import { type AddressState, AddressStateFiles } from "../../../src/floating/address-state.ts";
import type { FloatingParts } from "../../../src/floating/agent-parts.ts";
import { Tally } from "../../../src/floating/counting/tally.ts";
import { FloatingAgent } from "../../../src/floating/floating-agent.ts";
import { LossLog } from "../../../src/floating/letting-go/loss-log.ts";
import { Plans } from "../../../src/floating/planned/plans.ts";
import { Roles } from "../../../src/floating/roles.ts";
import { nextTick } from "../../../src/floating/schedule.ts";
import type { FloatingAddress, FloatingLayout } from "../../../src/host/dataplane/floating/layout.ts";
import { defaultMarks } from "../../../src/host/dataplane/nft/mark.ts";
import { systemClock as clock } from "../../../src/runtime/clock.ts";

const nothing = (): void => undefined;

export class FakeFloatingHost implements Disposable {
  readonly stateDirectory = mkdtempSync(join(tmpdir(), "baton-floating-agent-"));
  /** What the rules in the kernel were written for. Undefined while they are missing. */
  rules: FloatingLayout | undefined;
  /** The message with which the kernel refuses every change. */
  refusal: string | undefined;
  /** How often an agent has tried to change the kernel. */
  attempts = 0;
  /** How often an agent has checked the rules that a handover needs. */
  handoverChecks = 0;
  /** Reports that the last check of the handover has failed after its return. */
  failHandoverCheck: (error: unknown) => void = () => undefined;
  /** The role of the last report to the peers, for each address. */
  readonly told = new Map<IpAddress, string>();
  /** The TCP connections of each address. */
  readonly connections = new Map<IpAddress, number>();
  #held: readonly IpAddress[] = [];
  #isRerouted = false;

  get saved(): AddressState | undefined {
    return new AddressStateFiles(this).read();
  }

  /** keepalived gives the host these addresses, and takes the others. */
  hold(addresses: readonly IpAddress[]): void {
    this.#held = addresses;
    this.#isRerouted = true;
  }

  /** The agent takes every tick, and none of them waits. */
  start(floating: readonly FloatingAddress[]): FloatingAgent {
    const log = pino({ level: "silent" });
    const reader = this.#reader();
    const list = new AddressList(floating, new AddressStateFiles(this), reader, log);
    const plans = new Plans(this, reader, log, clock);
    const isResting = (address: IpAddress): boolean => plans.resting.includes(address);
    const roles = new Roles(reader, () => list.served, clock, isResting);
    let ticks = 0;
    return new FloatingAgent({
      config: {},
      log,
      clock,
      list,
      ports: { apply: nothing },
      plans,
      roles,
      kernel: this.#kernel(roles),
      host: {
        surveyPeers: () => new Map(),
        hasNewLinkAddress: () => false,
        newPaths: () => [],
        handedPackets: () => [],
      },
      handover: {
        keep: (onFailure) => {
          this.handoverChecks++;
          this.failHandoverCheck = onFailure;
        },
        endFailedDrain: nothing,
      },
      events: { take: () => this.#takeRerouted() },
      pace: { next: async () => nextTick(ticks++, 0).due, stir: nothing },
      countPace: { isAffordable: () => true, measure: (count) => count() },
      counts: { publish: nothing },
      reporter: {
        send: (_layout, addresses) => {
          for (const address of addresses) this.told.set(address, roles.of(address));
        },
        sendToBusy: nothing,
        sendMessages: () => false,
        sendOne: nothing,
      },
      clients: { tick: () => [], ports: [], pending: new Set() },
      lostFlows: { take: () => ({ losses: [], notices: [] }) },
      takeover: { step: nothing },
      databases: { update: nothing, current: [] },
      keepAlives: { set: nothing },
      moves: { noteRoles: nothing },
      lossLog: new LossLog(this, log),
      stallWarnings: new LossLog(this, log, { kind: "doubts" }),
      watchStalls: () => ({ tick: nothing, suspectedReplies: new Set() }),
      [Symbol.dispose]: nothing,
    });
  }

  [Symbol.dispose](): void {
    rmSync(this.stateDirectory, { recursive: true, force: true });
  }

  #takeRerouted(): boolean {
    const isRerouted = this.#isRerouted;
    this.#isRerouted = false;
    return isRerouted;
  }

  /** No peer has reported, so all sets are empty. */
  #reader() {
    const { connections } = this;
    const emptySet = (): ReadonlySet<IpAddress> | undefined => this.rules && new Set();
    return {
      devices: () => [],
      holds: (address: IpAddress) => this.#held.includes(address),
      bypassed: () => [],
      addressesIn: emptySet,
      ofPeer: emptySet,
      *counting(entries: readonly FloatingAddress[]): Generator<void, ReadonlyMap<IpAddress, Tally>> {
        yield;
        const tallies = new Map(entries.map((entry) => [entry.address, new Tally(entry)]));
        for (const [address, tally] of tallies) tally.sockets = connections.get(address) ?? 0;
        return tallies;
      },
    };
  }

  /** Like the real one, it repairs missing rules only if it is told that they are damaged. */
  #kernel(roles: Roles): FloatingParts["kernel"] {
    const kernel: FloatingParts["kernel"] = {
      layout: undefined,
      busy: [],
      tunnelFaults: [],
      hasOtherBusyPeers: () => false,
      tables: { check: () => (this.rules === undefined ? "damaged" : "quiet"), setClients: nothing },
      set: ({ addresses, resting, hasOwnerSets, isPlanned }, isDamaged) => {
        this.attempts++;
        if (this.refusal !== undefined) throw new Error(this.refusal);
        const served = addresses.flatMap(({ address }) => (roles.of(address) === "idle" ? [] : address));
        const layout = { ...plainLayout, addresses, resting, hasOwnerSets, served, isFollowing: isPlanned };
        if (!isDamaged && JSON.stringify(layout) === JSON.stringify(kernel.layout)) return false;
        kernel.layout = layout;
        if (isDamaged || this.rules !== undefined) this.rules = layout;
        return true;
      },
    };
    return kernel;
  }
}

const plainLayout = {
  peers: [],
  marks: defaultMarks,
  udpIdleMs: 30_000,
  peerTimeoutMs: 10_000,
  isTracking: false,
  isTransparent: false,
  sharedDevices: [],
};
