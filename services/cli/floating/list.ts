/** `baton floating list` */

import type { Json } from "../../../src/core/api/json.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { isInService, mayBeSwitchedOff, remedyOf } from "../../../src/core/maintenance/verdict.ts";
import { moverAdvice } from "../../../src/core/status/findings.ts";
import { listed } from "../../../src/core/status/words.ts";
import { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { describeDrains, entryOf } from "../../../src/floating/draining.ts";
import { readClients, thisHost } from "../../../src/floating/handover/client-facts.ts";
import { HoldFile } from "../../../src/floating/handover/hold-file.ts";
import { findStoppedMover, findStoppedPeersMover } from "../../../src/floating/handover/mover-facts.ts";
import { HandoverFile } from "../../../src/floating/handover/record.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { recentLosses, recentStallWarnings } from "../../../src/floating/letting-go/loss-log.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import { peersOf } from "../../../src/host/dataplane/floating/layout.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { table } from "../render/table.ts";
import { type Line, paint } from "../render/text.ts";
import type { Shell } from "../shell.ts";
import { judgeDisks } from "../stalled-disk.ts";
import { addHint, type FloatingOptions, type HostConfig, readFloating } from "./host-config.ts";

export async function list({ terminal }: Shell, options: FloatingOptions): Promise<ExitCode> {
  const config = await readFloating(options);
  const ofDisk = await judgeDisks(config === undefined || options.json ? [] : [config.stateDirectory]);
  const { views, lines, troubles } = describeHost(config);
  const remedies = [
    ...ofDisk.map(({ text, next }) => ({ found: text, next })),
    ...Object.values(troubles).flat(),
  ].flatMap(({ found, next }) => [[], [paint(found, "red")], [`next: ${next}`]]);
  if (options.json) terminal.json(views);
  else if (views.length === 0) terminal.lines([[`No floating addresses. Add one: ${addHint}`]]);
  else terminal.lines([...lines, ...remedies]);
  return exitCodes.done;
}

export interface HostDescription {
  readonly views: readonly Json[];
  readonly lines: readonly Line[];
  /** The sentences below the table. */
  readonly remarks: readonly string[];
  /** The troubles, grouped by the id that `baton status` gives them. */
  readonly troubles: Readonly<Record<string, readonly Trouble[]>>;
}

/** @param reader lets a caller that asks repeatedly reuse earlier counts */
export function describeHost(config: HostConfig | undefined, reader?: CountReader): HostDescription {
  const { floating: wanted = [], served: addresses = [] } = config ?? {};
  const losses = config === undefined ? [] : recentLosses(config, addresses);
  const isDrained = config !== undefined && new HandoverFile(config).read()?.mover !== undefined;
  const isHeld = config !== undefined && new HoldFile(config).read().length > 0;
  using kernelReader = new FloatingKernelReader();
  const resting = addresses.filter((entry) => kernelReader.isResting(entry)).map(({ address }) => address);
  const surveyed = surveyPeers(kernelReader, addresses);
  const databases = findDatabaseWarnings(kernelReader, wanted);
  const counts =
    config === undefined ? [] : (reader ?? new CountReader(config, systemClock)).read(kernelReader, addresses).counts;
  const leaving = peersOf(addresses).filter((peer) => kernelReader.ofPeer("leaves", peer)?.size);
  const isLeaving = (peer: IpAddress): boolean => leaving.includes(peer);
  const views = [...counts].map(([address, { tcp, udp }]) => {
    const peers = surveyed.get(address) ?? [];
    const holders = peers.filter(({ role }) => role === "holder").map((peer) => peer.address);
    const kept = entryOf(address, wanted)?.peers;
    return {
      address,
      ...(kept === undefined && { removed: true }),
      ...(resting.includes(address) && { resting: true }),
      holdsHere: kernelReader.holds(address),
      holders,
      ...(isDrained && { drained: true }),
      connectionsHere: tcp + udp,
      databaseWarnings: databases.filter((warning) => warning.address === address),
      letGo: losses.filter((loss) => loss.address === address),
      peers: peers.map(({ trouble, isSilent: _, ...peer }) => ({
        ...peer,
        ...(kept?.includes(peer.address) === false && { removed: true }),
        ...(isLeaving(peer.address) && { drained: true }),
        healthy: trouble === undefined,
        ...trouble,
      })),
    };
  });
  const rows = views.map(({ address, holdsHere, holders, connectionsHere, peers, letGo }) => [
    address,
    [...(holdsHere ? ["this host"] : []), ...holders].join(", ") || "not known",
    String(connectionsHere),
    peers
      .map((peer) => `${peer.address} ${peer.healthy ? "ok" : "FAILED"}${peer.drained ? " (drained)" : ""}`)
      .join(", ") + (letGo.length > 0 ? "; connections were GIVEN UP" : ""),
  ]);
  const state = views.some(({ connectionsHere }) => connectionsHere > 0) ? "draining" : "drained";
  const remarks = [
    ...(isDrained ? [`This host is ${state}. To undo the drain: baton resume`] : []),
    ...(isHeld && !isDrained
      ? [
          "A peer has failed the clients, so this host does not let it preempt. Repair the peer, and run  baton drain  here.",
        ]
      : []),
    ...leaving.map((peer) => `${peer} is drained. To undo the drain, run  baton resume  there.`),
    ...describeDrains(wanted, addresses),
    ...resting.map(
      (address) =>
        `To move ${address} with its connections, run  baton drain  on its holder. A failover works as without baton.`,
    ),
  ];
  const lines = [
    ...table(["ADDRESS", "HOLDER", "CONNECTIONS HERE", "PEERS"], rows, ["CONNECTIONS HERE"]),
    ...remarks.map((remark) => [remark]),
  ];
  const troubles = {
    "floating-peer": troublesOf(surveyed),
    "floating-unheld": unheld(
      views.filter(({ holdsHere, holders, removed }) => !holdsHere && holders.length === 0 && !removed),
      isDrained,
    ),
    ...(config && judgeHost(kernelReader, config)),
    "floating-database": databases,
    "floating-let-go": losses,
    "floating-doubt": config === undefined ? [] : recentStallWarnings(config, addresses),
  };
  return { views, lines, remarks, troubles };
}

/** The faults that the verdicts find. A host that only serves or is drained has none. */
function judgeHost(kernelReader: FloatingKernelReader, config: HostConfig): HostDescription["troubles"] {
  const facts = {
    host: thisHost,
    mover: findStoppedMover(config),
    peersMover: findStoppedPeersMover(kernelReader, config),
    clients: readClients(kernelReader, config),
  };
  const reasons = [...isInService(facts).reasons, ...mayBeSwitchedOff(facts).reasons];
  const faults = new Map(reasons.filter(({ action }) => action !== "wait").map((reason) => [reason.text, reason]));
  return Object.fromEntries(
    Array.from(
      Map.groupBy(faults.values(), ({ cause }) => `floating-${cause}`),
      ([id, some]) => [id, some.map((reason) => ({ found: reason.text, next: remedyOf(reason) }))],
    ),
  );
}

function unheld(views: readonly { readonly address: string }[], isDrained: boolean): Trouble[] {
  if (views.length === 0) return [];
  const found = `no host is known to hold ${listed(views.map(({ address }) => address))}`;
  return [{ found, next: isDrained ? "if no peer can take over:  baton resume" : moverAdvice }];
}
