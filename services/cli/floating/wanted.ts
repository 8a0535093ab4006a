/** The addresses and peers that `baton floating add` is asked for, by its arguments or by keepalived's configuration. */
import { familyOf, type IpAddress } from "../../../src/core/flow/address.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import type { KeepalivedAddresses, VirtualAddress } from "../../../src/floating/keepalived/addresses.ts";
import { findKeepalived, readKeepalived, usualFile } from "../../../src/floating/keepalived/host-source.ts";
import type { HostNetwork, Trouble } from "../../../src/floating/peer-paths.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { table } from "../render/table.ts";
import type { Terminal } from "../terminal.ts";
import type { FloatingOptions } from "./host-config.ts";
import { choosePeers, type PeerChoice, resolveHost } from "./peer-list.ts";

export interface WantedOptions extends FloatingOptions {
  readonly peer?: readonly string[];
  readonly from?: "keepalived";
  readonly file?: string;
  readonly configId?: string;
}

export type Wanted = PeerChoice & {
  readonly address: IpAddress;
  /** The peers come from keepalived's advertisements. */
  readonly isHeard?: boolean;
};

/** Searches once for all addresses without peers, and returns a look-up. */
export type PeerFinder = (
  alone: readonly VirtualAddress[],
  keepalived: KeepalivedAddresses,
) => Promise<(address: VirtualAddress) => { readonly peers: readonly IpAddress[]; readonly why?: Trouble | undefined }>;

interface Context {
  readonly terminal: Terminal;
  readonly host: HostNetwork;
  readonly known: readonly FloatingAddress[];
  readonly findPeers?: PeerFinder | undefined;
}

const faultsShownMax = 20;
const wrongUsage = (message: string, next?: string) => new CommandFailed(exitCodes.wrongUsage, message, next);

export async function findWanted(
  address: IpAddress | undefined,
  options: WantedOptions,
  context: Context,
): Promise<Wanted[]> {
  if (options.from !== undefined) return await fromKeepalived(address, options, context);
  if (address === undefined) throw wrongUsage("name the floating address, or read it with --from keepalived");
  if ((options.file ?? options.configId) !== undefined)
    throw wrongUsage("--file and --config-id need --from keepalived");
  if (options.peer === undefined)
    throw wrongUsage("--peer is missing", `name the other hosts that may hold ${address}`);
  const hosts = await Promise.all(options.peer.map(resolveHost));
  const choice = choosePeers(hosts, familyOf(address), ownAddresses(context, [{ address }]));
  if (choice.peers.length > 0) return [{ address, ...choice }];
  const next = "name the other host's own address as the peer";
  if (hosts.length === 1 && choice.isShared)
    throw new CommandFailed(exitCodes.refused, `the peer ${options.peer} is an address of this host`, next);
  throw wrongUsage(`${address} needs peers with IPv${familyOf(address)} addresses`, next);
}

async function fromKeepalived(
  only: IpAddress | undefined,
  options: WantedOptions,
  context: Context,
): Promise<Wanted[]> {
  const keepalived = readVirtualAddresses(options, context);
  const all = keepalived.addresses;
  const found = all.filter(({ address }) => (only ?? address) === address);
  if (found.length === 0) throw wrongUsage(`keepalived's configuration does not have ${only}`);
  const hosts = await Promise.all((options.peer ?? []).map(resolveHost));
  const own = ownAddresses(context, all);
  const named = found.map((each) => {
    const given = choosePeers(hosts, familyOf(each.address), own);
    const unicast = each.peers.filter((peer) => !own.includes(peer));
    const self = [each.source, ...each.peers].find((address) => address !== undefined && own.includes(address));
    if (given.peers.length > 0) return { ...each, ...given };
    if (unicast.length > 0) return { ...each, peers: unicast, self, isShared: true };
    return { ...each, peers: entryOf(each.address, context.known)?.peers ?? [], self, isShared: false };
  });
  const lacking = named.filter(({ peers }) => peers.length === 0);
  // A list from the operator is complete.
  const hear = lacking.length > 0 && hosts.length === 0 ? await context.findPeers?.(lacking, keepalived) : undefined;
  const wanted = named.map((each) =>
    hear && each.peers.length === 0 ? { ...each, ...hear(each), isHeard: true } : each,
  );
  const rows = wanted.map(({ address, instance, peers, place }) => [
    address,
    instance,
    peers.join(", ") || "none",
    place,
  ]);
  if (!options.json) context.terminal.lines(table(["ADDRESS", "INSTANCE", "PEERS", "FOUND AT"], rows));
  const alone = wanted.find(({ peers }) => peers.length === 0);
  if (alone === undefined) return wanted;
  const why = hear?.(alone).why;
  throw wrongUsage(
    `${alone.place}: the instance ${alone.instance} names no other host as a unicast peer that baton can use for ${alone.address}${why ? `; ${why.found}` : ""}`,
    `${why ? `${why.next}; or ` : ""}add --peer with the names or the own IPv${familyOf(alone.address)} addresses of all hosts`,
  );
}

function readVirtualAddresses(options: WantedOptions, { terminal }: Context): KeepalivedAddresses {
  const sources = findKeepalived(options);
  if (sources.length === 0)
    throw wrongUsage(
      `keepalived does not run here, and ${usualFile} does not exist`,
      "name its configuration with --file; if another program moves the address, name the address and --peer",
    );
  const keepalived = readKeepalived(sources);
  const { addresses, faults, warnings } = keepalived;
  for (const { place, text } of warnings) terminal.note(`warning: ${place}: ${text}`);
  if (faults.length > 0)
    throw wrongUsage(
      faults
        .slice(0, faultsShownMax)
        .map(({ place, text }) => `${place}: ${text}`)
        .join("\n"),
      "correct that, or add each address without --from:  baton floating add ADDRESS --peer PEER",
    );
  if (addresses.length > 0) return keepalived;
  throw wrongUsage(
    sources.map(({ file, configId }) => `${file} has no virtual address for the host ${configId}`).join("\n"),
    "check --file and --config-id; if a script moves the address, add it without --from",
  );
}

function ownAddresses({ host, known }: Context, added: readonly { readonly address: IpAddress }[]): IpAddress[] {
  const floating = new Set([...known, ...added].map(({ address }) => address));
  return host.devices.flatMap(({ addresses }) =>
    addresses.flatMap(({ address }) => (floating.has(address) ? [] : address)),
  );
}
