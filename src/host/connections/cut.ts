/** Resets any choice of this host's TCP connections at both ends. It needs no agent, and several cuts may run at once. */
import type { IpAddress } from "../../core/flow/address.ts";
import { type ConntrackRecord, hasTrackingEntry } from "../../core/flow/observe.ts";
import type { Clock } from "../../runtime/clock.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { catchConnections, cutTable } from "../dataplane/nft/cut-table.ts";
import { closeConntrack, conntrackUsage, deleteConntrack, openConntrack } from "../kernel/conntrack/conntrack.ts";
import { directRouting } from "../kernel/ipvs.ts";
import { Nftables } from "../kernel/nftables/nftables.ts";
import { TableWatch } from "../kernel/nftables/table-watch.ts";
import { RawIpSocket } from "../kernel/sockets/raw-socket.ts";
import { destroyTcpSocket, openSockDiag } from "../kernel/sockets/sock-diag.ts";
import type { TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";
import { subscribeToFreeGroup } from "./free-group.ts";
import type { TcpConnections } from "./open-connections.ts";
import { SocketResets } from "./socket-reset.ts";
import { TranslatedResets } from "./translated-resets.ts";

/** The connections that a cut could not reset. */
export interface CutOutcome {
  /** Sockets that stay open, because this kernel can't reset any. */
  readonly unresettable: number;
  /** Translated connections whose ends have not answered. The host has forgotten them. */
  readonly unanswered: number;
  /** Sockets that had ended before their turn, by themselves or by another cut. */
  readonly absent: number;
}

export interface CutContext {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Deletes all tracking entries at the end, so that this host no longer claims the packets of a peer that has missed its reset. */
  readonly forgets?: boolean;
}

type ByAddress = ReadonlyMap<IpAddress, TcpConnections>;

const roundMs = 100;
const sliceMs = 4;
const connectionsPerTransaction = 500;

/**
 * Takes about 3 s if the ends of a translated connection don't answer.
 * @param chosen by the address that the connections have at this host
 * @throws KernelError, or Error with nft's message
 */
export async function cutTcp(chosen: ByAddress, context: CutContext): Promise<CutOutcome> {
  using diag = openSockDiag();
  // Closing an entry that does not exist takes longer than the reset.
  using resets = conntrackUsage()?.count ? new SocketResets(diag) : undefined;
  const all = [...chosen.values()];
  const outcomes = { destroyed: 0, absent: 0, unsupported: 0 };
  const destroy = (socket: TcpSocket): void => {
    outcomes[resets?.reset(socket) ?? destroyTcpSocket(diag, socket)]++;
  };
  const sockets = all.flatMap((own) => own.sockets);
  await eachInSlices(sockets, destroy, { sliceMs, signal: context.signal });
  const translates = all.some(({ translated }) => translated.length > 0);
  const { unsupported: unresettable, absent } = outcomes;
  return { unresettable, absent, unanswered: translates ? await cutTranslated(chosen, context) : 0 };
}

/** Returns the number of connections whose ends have not answered. */
async function cutTranslated(chosen: ByAddress, context: CutContext): Promise<number> {
  const { clock } = context;
  const failed = new AbortController();
  const signal = AbortSignal.any([context.signal, failed.signal]);
  const all = [...chosen.values()].flatMap(({ translated }) => translated);
  const left = new Set(all);
  using conntrack = openConntrack();
  using raw = new RawIpSocket();
  using resets = new TranslatedResets({
    intercept: () => true,
    close(record) {
      left.delete(record);
      if (hasTrackingEntry(record)) closeConntrack(conntrack, record);
    },
    send: (packet, destination) => raw.send(packet, destination),
    directRouting,
    clock,
  });
  await using resources = new AsyncDisposableStack();
  const group = await subscribeToFreeGroup(
    "cut connections",
    (packet) => resets.onPacket(packet),
    (error) => failed.abort(error),
    resources,
  );
  const nftables = resources.use(new Nftables());
  const apply = (commands: string): void => void TableWatch.own(() => nftables.apply(commands));
  await eachInSlices(transactions(group, [...left]), apply, { sliceMs, signal });
  for (let isWaiting = true; isWaiting;) {
    isWaiting = false;
    for (const [own, { translated }] of chosen) {
      const { open, unanswered } = await resets.cut(own, translated);
      isWaiting ||= open > unanswered;
    }
    // Also after the last round, because an end may still answer that it expects another sequence number.
    await clock.sleep(roundMs, signal);
  }
  // An agent keeps a flow whose entry only vanishes.
  await eachInSlices([...left].filter(hasTrackingEntry), (record) => closeConntrack(conntrack, record), {
    sliceMs,
    signal,
  });
  const forgotten = [...(context.forgets ? all : left)].filter(hasTrackingEntry);
  await eachInSlices(forgotten, (record) => deleteConntrack(conntrack, record), { sliceMs, signal });
  return left.size;
}

function* transactions(group: number, records: readonly ConntrackRecord[]): Generator<string> {
  yield cutTable(group);
  for (let start = 0; start < records.length; start += connectionsPerTransaction)
    yield catchConnections(group, records.slice(start, start + connectionsPerTransaction));
}
