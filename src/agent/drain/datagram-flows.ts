/**
 * The UDP flows that a source still serves, and their end.
 *
 * Connection tracking keeps an entry as long as anybody sends, also a client whose server has died. So the entry of a
 * flow is deleted once this host has sent nothing for the idle time, or has refused a datagram because no socket has
 * the port any more. The deletion causes the event that ends the flow everywhere.
 */

import { defaultUdpPolicy, type UdpPolicy } from "../../api/udp-policy.ts";
import { addServedPorts } from "../../dataplane/agent/elements.ts";
import { flowOfElement } from "../../dataplane/agent/flow-sets.ts";
import { clientPortMin } from "../../dataplane/agent/rule-scope.ts";
import type { MarkLayout } from "../../dataplane/nft/mark.ts";
import { setName, tableName } from "../../dataplane/nft/names.ts";
import { parseRefusal } from "../../dataplane/packets/port-unreachable.ts";
import type { IpAddress } from "../../flow/address.ts";
import { type ConntrackRecord, observeConntrack, type Tuple } from "../../flow/observe.ts";
import { deleteConntrack, openConntrack, streamConntrack } from "../../kernel/conntrack/conntrack.ts";
import type { ConntrackRows } from "../../kernel/conntrack/conntrack-row.ts";
import { NetlinkSocket, netlinkFamily } from "../../kernel/netlink/netlink.ts";
import { streamSetKeys } from "../../kernel/nftables/set-elements.ts";
import { type AgentAddress, type AgentState, hasSwitched, type LinkId } from "../../node/state.ts";
import type { Clock } from "../../runtime/clock.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { vantageOf } from "../flows/open-connections.ts";

const sliceMs = 4;
/** IPS_ASSURED: packets in both directions for longer than two seconds. */
const assured = 4;
/** How long after the switch an answer may still arrive. */
const answerMs = 2_000;
const table = tableName.split(" ").at(-1) ?? tableName;

export interface DatagramKernel {
  readonly marks: MarkLayout;
  /** Grows when the sets may have lost their elements. */
  readonly restorations: number;
  /** Runs a transaction on baton's sets. */
  run(commands: string): void;
}

interface Switch {
  /** Of the address. A later remap may get the same link id. */
  readonly generation: bigint;
  /** When this agent has first seen the replies of the link move. */
  readonly sinceMs: number;
  /** Ports that this agent has put into the set `udp_served`. */
  served: ReadonlySet<number>;
  /** The kernel's number of restorations at that time. */
  restorations: number;
}

export class DatagramFlows implements Disposable {
  readonly #kernel: DatagramKernel;
  readonly #clock: Clock;
  readonly #resources = new DisposableStack();
  readonly #listing = this.#resources.use(openConntrack());
  readonly #changes = this.#resources.use(openConntrack());
  readonly #sets = this.#resources.use(new NetlinkSocket(netlinkFamily.netfilter));
  readonly #closed = new AbortController();
  readonly #switches = new Map<LinkId, Switch>();

  constructor(kernel: DatagramKernel, clock: Clock) {
    this.#kernel = kernel;
    this.#clock = clock;
  }

  /** Ends the flows that are idle, and returns the number of the others. Only one call may run at a time. */
  async count(address: AgentAddress, state: AgentState): Promise<number> {
    const { egress } = address;
    const flows = await this.#list(address, state);
    if (!hasSwitched(egress)) return flows.length;
    for (const link of this.#switches.keys())
      if (!state.links.some(({ id }) => id === link)) this.#switches.delete(link);
    const nowMs = this.#clock.monotonicMs();
    const known = this.#switches.get(egress.link);
    const { generation } = address;
    const switched =
      known?.generation === generation
        ? known
        : { generation, sinceMs: nowMs, served: new Set<number>(), restorations: 0 };
    this.#switches.set(egress.link, switched);
    this.#keepPorts(flows, address, egress.link, switched);
    const policy = state.links.find(({ id }) => id === egress.link)?.udp ?? defaultUdpPolicy;
    const elapsedMs = nowMs - switched.sinceMs;
    const sent = elapsedMs < policy.idleMs ? undefined : await this.#sent(egress.link, address.address);
    const hasEnded = (record: ConntrackRecord) =>
      isMoved(record, address, policy) ||
      (elapsedMs >= answerMs && isQuestion(record, address)) ||
      sent?.has(sentText(record, address.private)) === false;
    let open = 0;
    const judge = (record: ConntrackRecord) => {
      if (hasEnded(record)) deleteConntrack(this.#changes, record);
      else open++;
    };
    await eachInSlices(flows, judge, { sliceMs, itemsPerLook: 64, signal: this.#closed.signal });
    return open;
  }

  /** Takes the header of an ICMP error with which this host has refused a datagram. */
  onRefusal(header: Uint8Array): void {
    const original = parseRefusal(header);
    if (original === undefined) return;
    if (deleteConntrack(this.#changes, { protocol: "udp", original }) === "absent")
      deleteConntrack(this.#changes, { protocol: "udp", original: reversed(original) });
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
    this.#resources.dispose();
  }

  /** Without this, a server that sends after its flow's entry is gone would count as a client, and get another port. */
  #keepPorts(flows: readonly ConntrackRecord[], address: AgentAddress, link: LinkId, switched: Switch): void {
    const { restorations } = this.#kernel;
    const added = new Set(restorations === switched.restorations ? [] : switched.served);
    for (const record of flows) {
      const port = sendingPort(record, address.private);
      if (port >= clientPortMin && !switched.served.has(port) && !isQuestion(record, address)) added.add(port);
    }
    if (added.size === 0) return;
    this.#kernel.run(addServedPorts(link, [...added]));
    switched.served = new Set([...switched.served, ...added]);
    switched.restorations = restorations;
  }

  async #list(address: AgentAddress, state: AgentState): Promise<ConntrackRecord[]> {
    const vantage = vantageOf(address, state, this.#kernel.marks);
    const flows: ConntrackRecord[] = [];
    const take = (rows: ConntrackRows) => {
      for (const record of rows) if (observeConntrack(record, vantage) !== undefined) flows.push(record);
    };
    const filter = { protocol: "udp", localAddress: address.private } as const;
    await eachInSlices(streamConntrack(this.#listing, filter), take, { sliceMs, signal: this.#closed.signal });
    return flows;
  }

  /** Flows in which this host has sent within the idle time. */
  async #sent(link: LinkId, address: IpAddress): Promise<ReadonlySet<string>> {
    const sent = new Set<string>();
    const take = (element: Uint8Array) => {
      const key = flowOfElement(address, "udp", element);
      if (key !== undefined) sent.add(`${key.peer} ${key.peerPort} ${key.port}`);
    };
    const keys = streamSetKeys(this.#sets, table, setName.ofLink("udp_sent", link));
    await eachInSlices(keys, take, { sliceMs, itemsPerLook: 64, signal: this.#closed.signal });
    return sent;
  }
}

/** Whether this host has asked something and got the answer, for example from a name server. Nothing more will follow. */
function isQuestion({ original, status }: ConntrackRecord, { private: own }: AgentAddress): boolean {
  return original.source === own && (status & assured) === 0;
}

/** Whether the policy gives the flow's datagrams to the holder. */
function isMoved({ original, reply }: ConntrackRecord, { private: own }: AgentAddress, policy: UdpPolicy): boolean {
  const port = original.destination === own ? original.destinationPort : reply.destinationPort;
  return policy.exceptPorts.includes(port) === (policy.flows === "follow");
}

/** The flow as the rules see it when this host sends, before the host translates its source. */
function sentText({ original, reply }: ConntrackRecord, own: IpAddress): string {
  if (original.destination === own) return `${original.source} ${original.sourcePort} ${reply.sourcePort}`;
  return `${original.destination} ${original.destinationPort} ${original.sourcePort}`;
}

function sendingPort({ original, reply }: ConntrackRecord, own: IpAddress): number {
  return original.destination === own ? reply.sourcePort : original.sourcePort;
}

function reversed(tuple: Tuple): Tuple {
  const { source, sourcePort, destination, destinationPort } = tuple;
  return { source: destination, sourcePort: destinationPort, destination: source, destinationPort: sourcePort };
}
