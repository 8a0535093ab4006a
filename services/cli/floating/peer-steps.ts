/** Tells the operator what to run at the peers after a set-up. Pure. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import { familyOf, type IpAddress } from "../../../src/core/flow/address.ts";
import type { ChannelSettings, FloatingAddress, PeerPath } from "../../../src/host/dataplane/floating/layout.ts";
import { tunnelTraffic } from "../../../src/host/dataplane/floating/tunnel.ts";
import type { ShutdownLimit } from "../shutdown/limit.ts";

/** What one peer needs for one address. */
export interface PeerCommand {
  readonly address: IpAddress;
  readonly path: PeerPath;
  /** The peer's peers. */
  readonly peers: readonly IpAddress[];
  readonly options: readonly string[];
}

interface Form {
  readonly name: "add" | "init";
  /** The peers can run this host's command line. */
  readonly isSame: boolean;
  /** The command has set up all of keepalived's addresses, and does so without naming them. */
  readonly isWhole: boolean;
}

export function commandAtPeer(
  path: PeerPath,
  entry: FloatingAddress,
  settings: ChannelSettings,
  drainAtShutdown: ShutdownLimit | undefined,
  portArguments: readonly string[],
): PeerCommand {
  const options = [
    ...(settings.channel === undefined ? [] : [`--channel ${settings.channel}`]),
    ...(settings.return === undefined ? [] : [`--return ${settings.return}`]),
    ...(path.tunnel === undefined ? [] : [`--local ${path.address}`]),
    ...portArguments,
    ...(typeof drainAtShutdown === "number" ? [`--drain-at-shutdown ${formatDuration(drainAtShutdown)}`] : []),
  ];
  const peers = [path.local, ...entry.peers.filter((other) => other !== path.address)];
  return { address: entry.address, path, peers, options };
}

export function stepsAtPeers(commands: readonly PeerCommand[], { name, isSame, isWhole }: Form): string[] {
  const openings = commands.flatMap(({ path: { address: peer, tunnel } }) =>
    tunnel
      ? `Packets reach ${peer} through a ${tunnel.kind} tunnel. Both firewalls must accept ${tunnelTraffic(tunnel, familyOf(peer))}.`
      : [],
  );
  const line = (some: readonly PeerCommand[], subject: readonly string[]): string => {
    const peers = new Set(some.flatMap((each) => each.peers));
    const words = [name, ...subject, `--peer ${[...peers]}`, ...(some[0]?.options ?? [])];
    return `Run this on ${some[0]?.path.address}, unless you have already: baton floating ${words.join(" ")}`;
  };
  if (isSame)
    return [
      ...openings,
      ...commands.map(({ path }) => `Run the same command on ${path.address}, unless you have already.`),
    ];
  return [
    ...openings,
    ...(isWhole && fitOneLine(commands) ? [line(commands, [])] : commands.map((each) => line([each], [each.address]))),
  ];
}

/** All addresses have the same options, and one peer in each family. */
function fitOneLine(commands: readonly PeerCommand[]): boolean {
  const peers = [...new Set(commands.map(({ path }) => path.address))];
  const forms = new Set(commands.map(({ options }) => options.join()));
  return forms.size === 1 && new Set(peers.map(familyOf)).size === peers.length;
}
