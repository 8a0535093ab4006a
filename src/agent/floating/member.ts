/**
 * What an agent in a cluster adds to its floating addresses: reports for the coordinators, an event for each move, and hints
 * from the trackers. The rules depend on none of it.
 */

import type { ClusterMessage } from "../../cluster/bus/messages.ts";
import type { Outbox } from "../../cluster/bus/outbox.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FloatingReport } from "../../core/node/status.ts";
import type { Roles } from "../../floating/roles.ts";
import type { PeerView } from "../../floating/survey.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { Moves, type ObservedMove } from "./moves.ts";
import { type Owner, type OwnerHints, possibleOwners } from "./owner-hints.ts";
import type { PeerNames } from "./peer-names.ts";

export interface MemberParts {
  readonly instance: string;
  readonly agent: {
    readonly addresses: readonly FloatingAddress[];
    readonly roles: Pick<Roles, "of" | "left" | "isUncounted">;
    readonly writes: number;
  };
  survey(): ReadonlyMap<IpAddress, readonly PeerView[]>;
  readonly names: Pick<PeerNames, "of" | "hurry">;
  readonly hints: Pick<OwnerHints, "sync" | "reset">;
  readonly outbox: Pick<Outbox, "push">;
  /** Called when {@link FloatingMember.reports} has changed. */
  onChange(): void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Time between two looks at the peers while nothing changes at this host. */
const lookMs = 500;

export class FloatingMember {
  readonly #parts: MemberParts;
  readonly #moves = new Moves();
  #reports: readonly FloatingReport[] = [];
  #views: ReadonlyMap<IpAddress, readonly PeerView[]> = new Map();
  #lookedAtMs = Number.NEGATIVE_INFINITY;
  /** The agent's number of writes when the hints were last reset. */
  #writes = 0;
  /** The roles of the peers without a name, as of the last look. */
  #unnamed = "";
  #fault: string | undefined;

  constructor(parts: MemberParts) {
    this.#parts = parts;
  }

  get reports(): readonly FloatingReport[] {
    return this.#reports;
  }

  /** Call it after each tick of the agent. A failure is logged, and the next look tries again. */
  tick(): void {
    const { agent, clock, log } = this.#parts;
    // Before the count is complete, a report would wrongly say that no connection is left.
    if (agent.addresses.some(({ address }) => agent.roles.isUncounted(address))) return;
    const reports = agent.addresses.map(({ address, peers }) => ({
      address,
      holds: agent.roles.of(address) === "holder",
      connectionsLeft: agent.roles.left(address),
      peers,
      ...this.#silenceAt(address),
    }));
    if (
      reports.length !== this.#reports.length ||
      reports.some((report, index) => !isSame(report, this.#reports[index]))
    ) {
      this.#reports = reports;
      this.#parts.onChange();
    } else if (reports.length === 0 || clock.monotonicMs() - this.#lookedAtMs < lookMs) return;
    this.#lookedAtMs = clock.monotonicMs();
    try {
      this.#look();
      this.#fault = undefined;
    } catch (error) {
      if (String(error) !== this.#fault) log.warn({ error }, "could not follow the peers of the floating addresses");
      this.#fault = String(error);
    }
  }

  #silenceAt(address: IpAddress): Pick<FloatingReport, "silentPeers"> {
    const silentPeers = this.#views.get(address)?.flatMap((peer) => (peer.isSilent ? [peer.address] : [])) ?? [];
    return silentPeers.length === 0 ? {} : { silentPeers };
  }

  #look(): void {
    const { agent, names, hints, survey } = this.#parts;
    const views = survey();
    this.#views = views;
    this.#moves.keepOnly(views);
    for (const { address, holds } of this.#reports) {
      const holders = (views.get(address) ?? []).filter(({ role }) => role === "holder");
      const move = this.#moves.look({ address, holdsHere: holds, peers: holders.map((peer) => peer.address) });
      if (move !== undefined) this.#publish(move);
    }
    const unnamed = [...views.values()].flat().filter(({ address }) => names.of(address) === undefined);
    const roles = unnamed.map(({ role }) => role).join();
    if (roles !== this.#unnamed) names.hurry();
    this.#unnamed = roles;
    // A write of the rules may have created the sets anew.
    if (this.#writes !== agent.writes) hints.reset();
    this.#writes = agent.writes;
    hints.sync([...views].flatMap(([address, peers]) => this.#ownersOf(address, peers)));
  }

  #ownersOf(address: IpAddress, peers: readonly PeerView[]): Owner[] {
    return possibleOwners(peers).flatMap((peer) => {
      const name = this.#parts.names.of(peer);
      return name === undefined ? [] : [{ address, peer, name }];
    });
  }

  #publish({ address, from: fromAddress }: ObservedMove): void {
    const { instance: to, names, outbox, clock } = this.#parts;
    const at = new Date(clock.nowMs()).toISOString();
    const from = fromAddress && names.of(fromAddress);
    const message: ClusterMessage = { event: "floating-moved", at, address, to, from, fromAddress };
    const id = `${message.event} ${address} ${to} ${at}`;
    outbox.push({ subject: `baton.cluster.${message.event}`, text: JSON.stringify(message), id, stable: false });
  }
}

function isSame(report: FloatingReport, before: FloatingReport | undefined): boolean {
  return (
    report.address === before?.address &&
    report.peers === before.peers &&
    report.silentPeers?.join() === before.silentPeers?.join() &&
    report.holds === before.holds &&
    report.connectionsLeft === before.connectionsLeft
  );
}
