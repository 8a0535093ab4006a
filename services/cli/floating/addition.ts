/** Adds addresses to the configuration, for `baton floating add` and `baton floating init`. */

import { randomBytes } from "node:crypto";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Check } from "../../../src/core/api/check.ts";
import type { JsonObject } from "../../../src/core/api/json.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { AddressStateFiles } from "../../../src/floating/address-state.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import type { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { type HostNetwork, pathToPeer, settingsOf } from "../../../src/floating/peer-paths.ts";
import { readHostNetwork } from "../../../src/floating/peers.ts";
import { searchDatabases } from "../../../src/host/databases/search.ts";
import type { ChannelSettings, FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { isProxied } from "../../../src/kubernetes/kube-proxy.ts";
import { replaceDurableFile } from "../../../src/runtime/durable-file.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { hostFiles, prepareFiles } from "../setup/host-files.ts";
import type { Shell } from "../shell.ts";
import type { ShutdownLimit } from "../shutdown/limit.ts";
import type { Terminal } from "../terminal.ts";
import { activate, newDocument, validText, without } from "./edit.ts";
import { agentFile, type FloatingOptions, type HostConfig } from "./host-config.ts";
import { commandAtPeer, stepsAtPeers } from "./peer-steps.ts";
import type { PortOptions } from "./port-options.ts";
import { choosePorts } from "./ports.ts";
import { findWanted, type PeerFinder, type Wanted, type WantedOptions } from "./wanted.ts";

export type AddOptions = WantedOptions &
  ChannelSettings &
  PortOptions & {
    readonly dryRun?: true;
    readonly drainAtShutdown?: ShutdownLimit;
    /** Replaces the stored checks. False removes them. */
    readonly check?: readonly Check[] | false;
  };

const keyFileOf = ({ directory }: FloatingOptions): string => join(hostFiles(directory).configuration, "floating.key");

/** What differs between the two commands. */
interface SetUpCommand {
  readonly name: "add" | "init";
  /** @param entry the address's entry, which still has the ports from before this command */
  portOptionsOf(entry: FloatingAddress): PortOptions;
  /** The options about ports that the operator should give at a peer. */
  argumentsAtPeer(entry: FloatingAddress): string[];
  readonly findPeers?: PeerFinder;
  /** The same command line would give a peer other settings. */
  readonly differsAtPeer?: boolean;
}

interface Context {
  readonly terminal: Terminal;
  readonly kernelReader: FloatingKernelReader;
  readonly config: HostConfig | undefined;
}

export interface Addition {
  /** The configuration before this command. */
  readonly config: HostConfig | undefined;
  readonly entries: readonly FloatingAddress[];
  /** `entries`, with the host's other addresses. */
  readonly floating: readonly FloatingAddress[];
  /** The new configuration file. */
  readonly text: string;
  readonly changed: boolean;
  /** Remarks for the operator, which a dry run prints too. */
  readonly notes: readonly string[];
  readonly nextSteps: readonly string[];
}

/** Changes nothing. @throws CommandFailed */
export async function planAddition(
  { terminal, kernelReader, config }: Context,
  address: IpAddress | undefined,
  options: AddOptions,
  command: SetUpCommand,
): Promise<Addition> {
  const host = readHostNetwork(kernelReader.routes);
  const known = config ? [...config.floating, ...config.served] : [];
  const wanted = await findWanted(address, options, { terminal, host, known, findPeers: command.findPeers });
  const proxied = wanted.find((each) => isProxied(kernelReader.netfilter, host.devices, each.address));
  if (proxied !== undefined)
    throw new CommandFailed(
      exitCodes.refused,
      `kube-proxy serves ${proxied.address}, so its Service would break if the address floated`,
      "install baton's Helm chart instead: see docs/setup/kubernetes.md",
    );
  const databases = searchDatabases(kernelReader);
  const choices = wanted
    .map((each) => entryFor(each, known, host, options))
    .map((entry) => choosePorts(entry, command.portOptionsOf(entry), databases));
  const entries = choices.map(({ entry }) => entry);
  const notes = [...new Set(choices.flatMap((each) => each.notes))];
  const text = await textWith(entries, config, options);
  const all = [...(config?.floating ?? []).filter((each) => entryOf(each.address, entries) === undefined), ...entries];
  // Another host may not find the same databases.
  const isSame =
    wanted.every(({ isShared }) => isShared) &&
    options.local === undefined &&
    notes.length === 0 &&
    !command.differsAtPeer;
  const atPeers = entries.flatMap((entry) =>
    entry.peers.map((peer) => {
      const way = pathToPeer(peer, all, host);
      if (!way.ok) throw new CommandFailed(exitCodes.refused, way.error.found, way.error.next);
      return commandAtPeer(way.value, entry, settingsOf(peer, all), options.drainAtShutdown, [
        ...command.argumentsAtPeer(entry),
        ...checkArguments(entry, options),
      ]);
    }),
  );
  const heard = wanted.flatMap(({ isHeard, peers }) => (isHeard ? peers : []));
  const isWhole = command.name === "init" && address === undefined;
  const steps = stepsAtPeers(atPeers, { name: command.name, isSame, isWhole });
  if (heard.length > 0)
    notes.push(
      `baton has heard keepalived's master at ${[...new Set(heard)].join(" and ")}. If more than two hosts share the addresses, name them all with --peer.`,
    );
  const dropped = entries
    .flatMap((entry) => entryOf(entry.address, known)?.peers.filter((peer) => !entry.peers.includes(peer)) ?? [])
    .map((peer) => `${peer} is no longer a peer. To keep it, list all peers with --peer.`);
  const changed = entries.some((entry) => !isDeepStrictEqual(entry, entryOf(entry.address, config?.floating ?? [])));
  return { config, entries, floating: all, text, changed, notes, nextSteps: [...dropped, ...steps] };
}

/** The options that give a peer the same checks. */
function checkArguments({ checks = [] }: FloatingAddress, { check }: AddOptions): string[] {
  const quoted = (one: Check): string => (/^[\w:/.-]+$/.test(one) ? one : `'${one.replaceAll("'", "'\\''")}'`);
  return check === false ? ["--no-check"] : checks.map((one) => `--check ${quoted(one)}`);
}

interface Extras {
  /** Further fields of the command's JSON. */
  readonly json: JsonObject;
  /** The last lines of its text. */
  readonly remarks?: readonly string[];
  readonly onWritten?: () => void;
}

/** Writes the configuration and starts the agent. In a dry run it prints the configuration instead. */
export async function carryOut(
  shell: Shell,
  addition: Addition,
  options: AddOptions,
  extras: Extras,
): Promise<ExitCode> {
  const { terminal } = shell;
  const { config, entries, text, changed, notes, nextSteps } = addition;
  const result = { ...extras.json, floating: entries.map(({ address, peers }) => ({ address, peers })), changed };
  if (options.json) for (const note of notes) terminal.note(note);
  if (options.dryRun) {
    const file = agentFile(options);
    const outcome = changed
      ? [`This dry run has not written ${file}:`, ...text.trimEnd().split("\n")]
      : [`${file} has this already.`];
    if (options.json) terminal.json({ ...result, file, dryRun: true });
    else terminal.lines([...notes, ...outcome].map((line) => [line]));
    return exitCodes.done;
  }
  prepareFiles(hostFiles(options.directory));
  if (config !== undefined) for (const entry of entries) new AddressStateFiles(config).clearForced(entry.address);
  const remarks = new Set([
    ...notes,
    ...createKey(entries, keyFileOf(options)),
    ...nextSteps,
    ...(extras.remarks ?? []),
  ]);
  replaceDurableFile(agentFile(options), text);
  extras.onWritten?.();
  return await activate(shell, options, result, [...remarks]);
}

/** Options that are not given keep their values. */
function entryFor(
  { address, peers, self }: Wanted,
  known: readonly FloatingAddress[],
  host: HostNetwork,
  options: AddOptions,
): FloatingAddress {
  if (peers.includes(address))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `${address} can't be both a floating address and a peer`,
      "give --peer the other host's own address",
    );
  const { channel, local } = options;
  const { checks: stored, ...earlier } = entryOf(address, known) ?? {};
  const checks = options.check ?? stored;
  const entry: FloatingAddress = {
    address,
    ...(channel === "wireguard" && { keyFile: keyFileOf(options) }),
    ...earlier,
    peers,
    ...(checks && { checks }),
    ...(channel && { channel }),
    ...(options.return && { return: options.return }),
    ...(local && { local }),
  };
  // The peers build their tunnels to the address in the list, which may differ from the source of this host's route.
  const ways = peers.map((peer) => pathToPeer(peer, [entry, ...known], host));
  const needsLocal = ways.some((way) => way.ok && way.value.tunnel !== undefined && way.value.local !== self);
  return needsLocal && self !== undefined && entry.local === undefined ? { ...entry, local: self } : entry;
}

function textWith(
  entries: readonly FloatingAddress[],
  config: HostConfig | undefined,
  options: FloatingOptions,
): Promise<string> {
  const addresses = entries.map(({ address }) => address);
  const document = config === undefined ? newDocument(options) : without(addresses, config, options);
  if (!document.has("floating")) document.set("floating", document.createNode([]));
  for (const entry of entries) document.addIn(["floating"], document.createNode(entry, { flow: true }));
  return validText(document, options);
}

/** Writes the secret if an entry needs it and it is missing, and returns what to say about that. */
function createKey(entries: readonly FloatingAddress[], keyFile: string): string[] {
  if (!entries.some((entry) => entry.keyFile === keyFile) || existsSync(keyFile)) return [];
  writeFileSync(keyFile, `${randomBytes(32).toString("base64")}\n`, { mode: 0o600 });
  return [`Wrote the secret ${keyFile}. Copy it to each peer before you run the command there.`];
}
