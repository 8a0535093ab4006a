/**
 * The UDP flows that a source still serves, and their end.
 *
 * The kernel's set `udp_sent` decides. It gets the flows that exist at the switch, and the rules renew a flow whenever this
 * host sends in it. Connection tracking can't decide: other programs delete its entries or exempt ports from it, and it keeps
 * an entry as long as anybody sends, also a client whose server has died.
 */

import { defaultUdpPolicy, staysWithOwner, type UdpPolicy } from "../../core/api/udp-policy.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import type { FlowEnd } from "../../core/flow/lifecycle.ts";
import { type ConntrackRecord, observeConntrack, reversed, type Tuple } from "../../core/flow/observe.ts";
import { isSelected } from "../../core/flow/port.ts";
import { type AgentAddress, type AgentState, hasSwitched, type LinkId } from "../../core/node/state.ts";
import type { IpvsEntries } from "../../host/connections/ipvs-entries.ts";
import { flowScopeOf } from "../../host/connections/served-address.ts";
import { addServedPorts } from "../../host/dataplane/agent/elements.ts";
import { cutFlows, type SetChange, sentFlows } from "../../host/dataplane/agent/flow-sets.ts";
import { clientPortMin } from "../../host/dataplane/agent/rule-scope.ts";
import type { MarkLayout } from "../../host/dataplane/nft/mark.ts";
import { mayTake } from "../../host/dataplane/nft/virtual-services.ts";
import { parseRefusal } from "../../host/dataplane/packets/port-unreachable.ts";
import { BackgroundListings } from "../../host/kernel/conntrack/background-listings.ts";
import { deleteConntrack, openConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import type { ConntrackRows } from "../../host/kernel/conntrack/conntrack-row.ts";
import { listIpvsServices } from "../../host/kernel/ipvs.ts";
import { RulesetMemo } from "../../host/kernel/nftables/ruleset-memo.ts";
import { SetFull } from "../../host/kernel/nftables/set-changes.ts";
import { mayDivert } from "../../host/kernel/nftables/tracking-rules.ts";
import { SharedListings } from "../../host/kernel/shared-listings.ts";
import { listUdpPorts, openSockDiag } from "../../host/kernel/sockets/sock-diag.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import type { FlowObserver } from "../flows/flow-observer.ts";
import { visitSent } from "../follow/set-entries.ts";
import type { PooledSets } from "../kernel/pooled-sets.ts";
import { servedAddress } from "./served-addresses.ts";

const sliceMs = 4;
const flowsPerStepMax = 500;
/** IPS_ASSURED: packets in both directions for longer than two seconds. */
const assured = 4;

export interface DatagramKernel {
  readonly marks: MarkLayout;
  /** Grows when the sets may have lost their elements. */
  readonly restorations: number;
  readonly sets: Pick<PooledSets, "changeSets" | "changeElements" | "listFlows">;
}

/** A flow that connection tracking or the agent knows. */
interface KnownFlow {
  readonly key: FlowKey;
  readonly record?: ConntrackRecord;
}

interface Drain {
  readonly address: AgentAddress;
  readonly link: LinkId;
  /** The kernel's number of restorations when the sets were filled; undefined before that. */
  restorations: number | undefined;
  /** Ports that this agent has put into the set `udp_served`. */
  readonly served: Set<number>;
  /** Ports that had a socket at the last count, or have refused a datagram since. IPVS and a transparent proxy need none. */
  socketPorts: Set<number>;
  /** Flows that the last count has missed in the set. */
  missed: ReadonlySet<string>;
}

export class DatagramFlows implements Disposable {
  readonly #kernel: DatagramKernel;
  readonly #observer: Pick<FlowObserver, "flowsOf" | "report">;
  readonly #ipvsEntries: Pick<IpvsEntries, "compared">;
  readonly #listings: SharedListings;
  readonly #resources = new DisposableStack();
  readonly #listing = this.#resources.use(openConntrack());
  readonly #background = this.#resources.use(new BackgroundListings());
  readonly #changes = this.#resources.use(openConntrack());
  readonly #sockets = this.#resources.use(openSockDiag());
  readonly #diverts = new RulesetMemo<boolean>();
  readonly #closed = new AbortController();
  readonly #slices = { sliceMs, itemsPerLook: 64, signal: this.#closed.signal };
  /** By private address. */
  readonly #drains = new Map<IpAddress, Drain>();
  /** The state with which the drains were last compared. */
  #state: AgentState | undefined;

  constructor(
    kernel: DatagramKernel,
    observer: Pick<FlowObserver, "flowsOf" | "report">,
    ipvsEntries: Pick<IpvsEntries, "compared">,
    listings: SharedListings = new SharedListings(),
  ) {
    this.#listings = listings;
    this.#kernel = kernel;
    this.#observer = observer;
    this.#ipvsEntries = ipvsEntries;
  }

  /**
   * Ends the flows that are idle and those that `cut` chooses, and returns the number of the others. Only one call may run at
   * a time.
   */
  async count(
    address: AgentAddress,
    state: AgentState,
    cut?: (keys: readonly FlowKey[]) => readonly FlowKey[],
  ): Promise<number> {
    // The set is filled only once, and a flow with direct routing counts only after a comparison has given it an entry.
    await this.#ipvsEntries.compared();
    const known = await this.#list(address, state);
    if (!hasSwitched(address.egress)) return known.size;
    const drain = this.#drainOf(address, address.egress.link, state);
    const policy = state.links.find(({ id }) => id === drain.link)?.udp ?? defaultUdpPolicy;
    const { restorations } = this.#kernel;
    if (drain.restorations !== restorations) await this.#fill(drain, known.values(), policy);
    drain.restorations = restorations;
    const sent = await this.#sent(drain, known);
    await this.#endWithoutSocket(drain, sent, known);
    const missed = new Set<string>();
    // A listing of a set may miss an element, and a question may still get its answer. So a flow ends at the second count.
    const judge = ([id, flow]: [string, KnownFlow]): void => {
      if (sent.has(id)) return;
      if (drain.missed.has(id) || isMoved(flow.key, policy))
        this.#end(flow, isMoved(flow.key, policy) ? "cut" : "timed-out");
      else missed.add(id);
    };
    await eachInSlices(known, judge, this.#slices);
    drain.missed = missed;
    const chosen = cut?.([...sent.values()]) ?? [];
    const end = (key: FlowKey): void => {
      this.#change(cutFlows(drain.link, [key]));
      this.#change(sentFlows("remove", drain.link, [key]));
      this.#end(known.get(idOf(key)) ?? { key }, "cut");
    };
    await eachInSlices(chosen, end, this.#slices);
    // Their tracking entries would count in a later drain.
    if (address.cut) await eachInSlices(known.values(), (flow) => this.#end(flow, "cut"), this.#slices);
    return sent.size - chosen.length;
  }

  /** Takes the header of an ICMP error that refuses a datagram. Its flow ends at once. */
  onRefusal(header: Uint8Array, state: AgentState | undefined): void {
    const refusal = parseRefusal(header);
    if (refusal === undefined) return;
    const { cause, datagram: original } = refusal;
    const forget = (ends: Tuple) => deleteConntrack(this.#changes, { protocol: "udp", original: ends });
    // A repetition may have another port already. Its entry differs from the refused one only in the ends of the answer.
    if (cause === "port in use" || forget(original) === "absent") forget(reversed(original));
    const now = state?.addresses.find(({ private: own }) => own === original.destination);
    if (state === undefined || now === undefined || !hasSwitched(now.egress)) return;
    const { source: peer, sourcePort: peerPort, destinationPort: port } = original;
    const key: FlowKey = { address: now.address, protocol: "udp", peer, peerPort, port };
    this.#drainOf(now, now.egress.link, state).socketPorts.add(port);
    if (this.#observer.report(key, "closed", "closed")) this.#change(sentFlows("remove", now.egress.link, [key]));
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
    this.#resources.dispose();
  }

  #drainOf(address: AgentAddress, link: LinkId, state: AgentState): Drain {
    if (state !== this.#state) this.#forgetEnded(state);
    const known = this.#drains.get(address.private);
    if (known?.link === link) return known;
    const drain = {
      address,
      link,
      restorations: undefined,
      served: new Set<number>(),
      socketPorts: new Set<number>(),
      missed: new Set<string>(),
    };
    this.#drains.set(address.private, drain);
    return drain;
  }

  #forgetEnded(state: AgentState): void {
    this.#state = state;
    const present = new Set(state.addresses.map((address) => `${address.private} ${address.generation}`));
    for (const [own, { address }] of this.#drains)
      if (!present.has(`${own} ${address.generation}`)) this.#drains.delete(own);
  }

  async #list(address: AgentAddress, state: AgentState): Promise<Map<string, KnownFlow>> {
    const flows = new Map<string, KnownFlow>();
    const takeKnown = ({ key }: KnownFlow): void => {
      if (key.protocol === "udp" && isSelected(address.moving, "udp", key.port)) flows.set(idOf(key), { key });
    };
    await eachInSlices(this.#observer.flowsOf(address.address, "udp"), takeKnown, this.#slices);
    const flowScope = flowScopeOf(servedAddress(address, state), this.#kernel.marks);
    const takeTracked = (rows: ConntrackRows): void => {
      for (const record of rows) {
        const key = observeConntrack(record, flowScope)?.key;
        if (key !== undefined) flows.set(idOf(key), { key, record });
      }
    };
    const filter = { protocol: "udp", localAddress: address.private } as const;
    const tracked = await this.#listings.fetchEntries(this.#background, this.#listing, filter);
    this.#closed.signal.throwIfAborted();
    await eachInSlices(tracked, takeTracked, { ...this.#slices, itemsPerLook: 1 });
    return flows;
  }

  /** A flow that was silent before the switch gets only the time that its tracking entry has left. */
  async #fill(drain: Drain, known: Iterable<KnownFlow>, policy: UdpPolicy): Promise<void> {
    const idleSeconds = Math.ceil(policy.idleMs / 1_000);
    const served = [...known].filter(({ record }) => record === undefined || !isQuestion(record, drain.address));
    const ports = new Set([...drain.served, ...served.map(({ key }) => key.port)]);
    drain.served.clear();
    this.#keepPorts(drain, ports);
    const groups = Map.groupBy(
      served.filter(({ key }) => !isMoved(key, policy)),
      ({ record }) => Math.min(idleSeconds, (record?.timeoutSeconds ?? idleSeconds) + 1),
    );
    const steps = [...groups].flatMap(([seconds, flows]) =>
      Array.from({ length: Math.ceil(flows.length / flowsPerStepMax) }, (_, step) => {
        const keys = flows.slice(step * flowsPerStepMax, (step + 1) * flowsPerStepMax).map(({ key }) => key);
        return { ...sentFlows("add", drain.link, keys, idleSeconds), expiresSeconds: seconds };
      }),
    );
    await eachInSlices(steps, (step) => this.#change(step), { ...this.#slices, itemsPerLook: 1 });
  }

  /** Reads the set. Flows that only the set has are those of servers without connection tracking. */
  async #sent(drain: Drain, known: ReadonlyMap<string, KnownFlow>): Promise<Map<string, FlowKey>> {
    const { address, moving } = drain.address;
    const sent = new Map<string, FlowKey>();
    const ports = new Set<number>();
    const take = (key: FlowKey): void => {
      if (!isSelected(moving, "udp", key.port)) return;
      sent.set(idOf(key), key);
      ports.add(key.port);
      if (!known.has(idOf(key))) this.#observer.report(key, "open");
    };
    await visitSent(this.#kernel.sets, drain.link, address, take, this.#closed.signal);
    this.#keepPorts(drain, ports);
    return sent;
  }

  /**
   * Ends the flows whose port has no socket, even if their server exited before the drain. A quiet client provokes no refusal,
   * and the kernel refuses only one datagram a second for each client.
   */
  async #endWithoutSocket(drain: Drain, sent: Map<string, FlowKey>, known: Map<string, KnownFlow>): Promise<void> {
    const own = drain.address.private;
    const bound = sent.size === 0 ? undefined : listUdpPorts(this.#sockets, own);
    if (bound === undefined) return;
    const lost = drain.socketPorts;
    drain.socketPorts = new Set(bound);
    const unbound = [...sent.values()].filter((key) => {
      if (bound.has(key.port)) return false;
      const record = known.get(idOf(key))?.record;
      // Without an entry, only an earlier socket shows that the flow is not a container's.
      return record === undefined ? lost.has(key.port) : isOfSocket(record);
    });
    if (unbound.length === 0) return;
    // A listing may miss a socket while others are closed.
    const again = listUdpPorts(this.#sockets, own);
    const virtual = listIpvsServices();
    const diverts = this.#diverts.get(this.#changes, () => mayDivert(this.#changes));
    const needsSocket = (port: number): boolean =>
      lost.has(port) || !(diverts || virtual.some(({ service }) => mayTake(service, own, "udp", port)));
    const ended = unbound.filter(({ port }) => again?.has(port) === false && needsSocket(port));
    const end = (key: FlowKey): void => {
      this.#change(sentFlows("remove", drain.link, [key]));
      this.#end(known.get(idOf(key)) ?? { key }, "closed");
      for (const flows of [sent, known]) flows.delete(idOf(key));
    };
    await eachInSlices(ended, end, this.#slices);
  }

  /** Without this, a server that sends first from such a port would count as a client. */
  #keepPorts({ link, served }: Drain, ports: Iterable<number>): void {
    const added = [...ports].filter((port) => port >= clientPortMin && !served.has(port));
    if (added.length > 0) this.#kernel.sets.changeElements([addServedPorts(link, added)]);
    for (const port of added) served.add(port);
  }

  #end({ key, record }: KnownFlow, end: FlowEnd): void {
    if (record !== undefined) deleteConntrack(this.#changes, record);
    this.#observer.report(key, "closed", end);
  }

  /** Flows for which the set has no room end, unless this host sends in them after others have ended. */
  #change(change: SetChange): void {
    try {
      this.#kernel.sets.changeSets([change]);
    } catch (error) {
      if (!(error instanceof SetFull)) throw error;
    }
  }
}

/** Whether this host has asked something and got the answer, for example from a name server. Nothing more will follow. */
function isQuestion({ original, status }: ConntrackRecord, { private: own }: AgentAddress): boolean {
  return original.destination !== own && (status & assured) === 0;
}

/** Whether connection tracking shows that this host does not translate the flow. */
function isOfSocket(record: ConntrackRecord): boolean {
  const back = reversed(record.original);
  return (["source", "sourcePort", "destination", "destinationPort"] as const).every(
    (end) => back[end] === record.reply[end],
  );
}

/** Whether the policy gives the flow's datagrams to the holder. */
function isMoved({ port }: FlowKey, policy: UdpPolicy): boolean {
  return !staysWithOwner(policy, port);
}

function idOf({ peer, peerPort, port }: FlowKey): string {
  return `${peer} ${peerPort} ${port}`;
}
