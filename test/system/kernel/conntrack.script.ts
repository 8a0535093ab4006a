/** An actor that observes its namespace's connections like an agent, and opens its own. */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { FlowState } from "../../../src/core/flow/flow.ts";
import { FlowTable } from "../../../src/core/flow/flow-table.ts";
import {
  type ConntrackRecord,
  createFlowScope,
  type ObservedChange,
  observeConntrack,
} from "../../../src/core/flow/observe.ts";
import { BackgroundListings } from "../../../src/host/kernel/conntrack/background-listings.ts";
import {
  conntrackUsage,
  deleteConntrack,
  dumpConntrack,
  openConntrack,
  setConntrackMark,
} from "../../../src/host/kernel/conntrack/conntrack.ts";
import { subscribeConntrack } from "../../../src/host/kernel/conntrack/conntrack-events.ts";
import type { ConntrackFilter } from "../../../src/host/kernel/conntrack/conntrack-request.ts";
import { serveCalls } from "./actor.ts";
import { socketCalls } from "./sockets.ts";

export const privateAddress = "10.9.0.1" as IpAddress;
export const publicAddress = "203.0.113.10" as IpAddress;
const datagramScript = fileURLToPath(new URL("datagrams.script.ts", import.meta.url));

const netlink = openConntrack();
const flowScope = createFlowScope(new Map([[privateAddress, { address: publicAddress, generation: 3n }]]), []);
const table = new FlowTable("vm-a");
const changes: ObservedChange[] = [];
const flowStates = new Map<number, FlowState[]>();
let subscription: Disposable | undefined;
let overflows = 0;
let malformed = 0;
let udpEvents = 0;
const failures: string[] = [];

function take(record: ConntrackRecord): void {
  if (record.protocol === "udp" && record.event === "new") udpEvents++;
  const change = observeConntrack(record, flowScope);
  if (change === undefined) return;
  changes.push(change);
  const applied = table.apply(change, Date.now());
  if (applied.kind !== "event") return;
  const states = flowStates.get(change.key.peerPort);
  if (states === undefined) flowStates.set(change.key.peerPort, [applied.flow.state]);
  else states.push(applied.flow.state);
}

function entryOf(port: number): ConntrackRecord | undefined {
  return [...dumpConntrack(netlink)].find(({ original }) => original.sourcePort === port);
}

const conntrackCalls = {
  subscribe: async (receiveBufferBytes?: number): Promise<void> => {
    subscription?.[Symbol.dispose]();
    overflows = 0;
    udpEvents = 0;
    subscription = subscribeConntrack({
      handle: (rows) => {
        malformed += rows.malformed;
        for (const record of rows) take(record);
      },
      overflow: () => overflows++,
      fail: (error) => failures.push(error.message),
      ...(receiveBufferBytes !== undefined && { receiveBufferBytes }),
    });
  },
  /** States that the flow table has reported, in order. */
  flowStates: (peerPort: number): FlowState[] => flowStates.get(peerPort) ?? [],
  changesOf: (peerPort: number): ObservedChange[] => changes.filter((change) => change.key.peerPort === peerPort),
  tracked: (): number => table.size,
  counts: () => ({ overflows, malformed, udpEvents, failures }),
  usage: conntrackUsage,
  listedPorts: (filter: ConntrackFilter): number[] =>
    [...dumpConntrack(netlink, filter)].map(({ original }) => original.sourcePort),
  /** Asks for all listings at once, and disposes of their socket before they end. */
  portsInBackground: async (filters: readonly ConntrackFilter[]): Promise<number[][]> => {
    const background = new BackgroundListings();
    const listings = filters.map((filter) => background.list(filter));
    background[Symbol.dispose]();
    return (await Promise.all(listings)).map((parts) =>
      parts.flatMap((rows) => Array.from(rows, ({ original }) => original.sourcePort)),
    );
  },
  listedUdp: (): number => dumpConntrack(netlink, { protocol: "udp", localAddress: privateAddress }).count,
  mark: (port: number): number | undefined => entryOf(port)?.mark,
  setMark: (port: number, mark: number, mask: number): string => {
    const entry = entryOf(port);
    return entry === undefined ? "no such entry" : setConntrackMark(netlink, entry, mark, mask);
  },
  /** Deletes the entry twice. */
  deleteTwice: (port: number): string[] => {
    const entry = entryOf(port);
    return entry === undefined ? [] : [deleteConntrack(netlink, entry), deleteConntrack(netlink, entry)];
  },
  /** Blocks the main thread while another namespace sends datagrams. */
  sendDatagramsMeanwhile: (namespace: string, firstPort: number, count: number): void => {
    const args = ["netns", "exec", namespace, process.execPath, datagramScript];
    execFileSync("ip", [...args, privateAddress, String(firstPort), String(count)]);
  },
};

export type ConntrackActor = typeof conntrackCalls & ReturnType<typeof socketCalls>;

serveCalls({ ...conntrackCalls, ...socketCalls() });
