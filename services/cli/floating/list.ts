/** `baton floating list` */

import type { Json } from "../../../src/core/api/json.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Finding } from "../../../src/core/status/findings.ts";
import type { HostRow } from "../../../src/core/status/hosts.ts";
import { pairDrainNotes, pairHostsOf } from "../../../src/core/status/pair-hosts.ts";
import { listed } from "../../../src/core/status/words.ts";
import { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { describeDrains, entryOf } from "../../../src/floating/draining.ts";
import { HoldFile } from "../../../src/floating/handover/hold-file.ts";
import { HandoverFile } from "../../../src/floating/handover/record.ts";
import { floatingFindings, hostsWithoutMover } from "../../../src/floating/health.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { recentLosses } from "../../../src/floating/letting-go/loss-log.ts";
import { surveyPeers } from "../../../src/floating/survey.ts";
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
  const { views, lines, findings } = describeHost(config);
  const remedies = [...ofDisk, ...findings].flatMap(({ text, next }) => [[], [paint(text, "red")], [`next: ${next}`]]);
  if (options.json) terminal.json(views);
  else if (views.length === 0) terminal.lines([[`No floating addresses. Add one: ${addHint}`]]);
  else terminal.lines([...lines, ...remedies]);
  return exitCodes.done;
}

export interface HostDescription {
  readonly views: readonly Json[];
  readonly lines: readonly Line[];
  /** This host and its peers. */
  readonly hosts: readonly HostRow[];
  /** Says that this drained host must stay on. */
  readonly drainNotes: readonly Finding[];
  /** The sentences below the table. */
  readonly remarks: readonly string[];
  readonly findings: readonly Finding[];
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
    ...leaving.map(
      (peer) =>
        `${peer} is drained, or still drains. Only  baton drain  there says when you can switch it off. To undo the drain, run  baton resume  there.`,
    ),
    ...describeDrains(wanted, addresses),
    ...(resting.length === 0
      ? []
      : [
          `To move ${listed(resting)} with ${resting.length === 1 ? "its" : "their"} connections, run  baton drain  on ${resting.length === 1 ? "its" : "the"} holder. A failover works as without baton.`,
        ]),
  ];
  const lines = [
    ...table(["ADDRESS", "HOLDER", "CONNECTIONS HERE", "PEERS"], rows, ["CONNECTIONS HERE"]),
    ...remarks.map((remark) => [remark]),
  ];
  const findings = config === undefined ? [] : floatingFindings(kernelReader, config, { surveyed, databases });
  const hosts = pairHostsOf(views, config === undefined ? [] : hostsWithoutMover(kernelReader, config));
  return { views, lines, hosts, drainNotes: pairDrainNotes(views), remarks, findings };
}
