/** `baton floating add` and `baton floating rm`: change the agent's configuration, and start or stop the agent. */

import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { Document, isSeq, parseDocument } from "yaml";
import { familyOf, type IpAddress } from "../../../src/core/flow/address.ts";
import { AddressStateFiles } from "../../../src/floating/address-state.ts";
import { Census, countOf } from "../../../src/floating/census.ts";
import { describeDrains, entryOf } from "../../../src/floating/draining.ts";
import { pathToPeer, settingsOf } from "../../../src/floating/peer-paths.ts";
import { readHostNetwork } from "../../../src/floating/peers.ts";
import { removeFloating } from "../../../src/floating/removal.ts";
import { type PeerView, surveyPeers } from "../../../src/floating/survey.ts";
import { searchDatabases } from "../../../src/host/databases/search.ts";
import type { ChannelSettings, FloatingAddress, PeerPath } from "../../../src/host/dataplane/floating/layout.ts";
import type { PeerSet } from "../../../src/host/dataplane/floating/sets.ts";
import { tunnelTraffic } from "../../../src/host/dataplane/floating/tunnel.ts";
import { claimHost } from "../../../src/host/kernel/host-claim.ts";
import { parseConfig } from "../../../src/runtime/config.ts";
import { decodeConfigText } from "../../../src/runtime/config-text.ts";
import { replaceDurableFile } from "../../../src/runtime/durable-file.ts";
import { prepareStateDirectory } from "../../../src/runtime/state-file.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { hostFiles, prepareFiles, restartAgent, stopAgent } from "../setup/host-files.ts";
import type { Shell } from "../shell.ts";
import {
  agentFile,
  type FloatingOptions,
  type HostConfig,
  readFloating,
  requireFloating,
  schemaOf,
} from "./host-config.ts";
import type { PortOptions } from "./port-options.ts";
import { choosePorts, portArguments } from "./ports.ts";
import { untilApplied } from "./running-agent.ts";

export async function add(
  shell: Shell,
  wanted: FloatingAddress,
  options: FloatingOptions & PortOptions,
): Promise<ExitCode> {
  const keyFile = join(hostFiles(options.directory).configuration, "floating.key");
  const config = await readFloating(options);
  const earlier = config && entryOf(wanted.address, [...config.floating, ...config.served]);
  // Options that are not given keep their values.
  const given = Object.fromEntries(Object.entries(wanted).filter(([, value]) => value !== undefined));
  const merged: FloatingAddress = {
    ...wanted,
    ...(wanted.channel === "wireguard" && { keyFile }),
    ...earlier,
    ...given,
  };
  using census = new Census();
  const { entry, notes } = choosePorts(merged, options, searchDatabases(census));
  if (entry.peers.includes(entry.address))
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `${entry.address} can't be both a floating address and a peer`,
      "give --peer the other host's own address",
    );
  const dropped = (earlier?.peers ?? []).filter((peer) => !entry.peers.includes(peer));
  const others = (config?.floating ?? []).filter(({ address }) => address !== entry.address);
  const document = config === undefined ? newDocument(options) : without(entry.address, config, options);
  if (!document.has("floating")) document.set("floating", document.createNode([]));
  document.addIn(["floating"], document.createNode(entry, { flow: true }));
  const text = await validText(document, options);
  const [host, addresses] = [readHostNetwork(census.routes), [...others, entry]];
  const ways = entry.peers.map((peer) => {
    const way = pathToPeer(peer, addresses, host);
    if (!way.ok) throw new CommandFailed(exitCodes.refused, way.error.found, way.error.next);
    return way.value;
  });
  prepareFiles(hostFiles(options.directory));
  const hasNewKey = entry.keyFile === keyFile && !existsSync(keyFile);
  if (hasNewKey) writeFileSync(keyFile, `${randomBytes(32).toString("base64")}\n`, { mode: 0o600 });
  if (config !== undefined) new AddressStateFiles(config).clearForced(entry.address);
  if (options.json) for (const note of notes) shell.terminal.note(note);
  return apply(shell, text, options, { added: entry.address }, [
    ...notes,
    ...dropped.map((peer) => `${peer} is no longer a peer. To keep it, list all peers with --peer.`),
    ...(hasNewKey ? [`Wrote the secret ${keyFile}. Copy it to each peer before you run the command there.`] : []),
    ...ways.flatMap((way) => stepsAtPeer(way, entry, settingsOf(way.address, addresses), options)),
  ]);
}

function stepsAtPeer(
  { address: peer, local, tunnel }: PeerPath,
  entry: FloatingAddress,
  settings: ChannelSettings,
  given: PortOptions,
): string[] {
  const options = [
    `--peer ${[local, ...entry.peers.filter((other) => other !== peer)].join(",")}`,
    ...(settings.channel === undefined ? [] : [`--channel ${settings.channel}`]),
    ...(settings.return === undefined ? [] : [`--return ${settings.return}`]),
    ...(tunnel === undefined ? [] : [`--local ${peer}`]),
    ...portArguments(entry, given),
  ];
  const open =
    tunnel &&
    `Packets reach ${peer} through a ${tunnel.kind} tunnel. Both firewalls must accept ${tunnelTraffic(tunnel, familyOf(peer))}.`;
  return [
    ...(open ? [open] : []),
    `Run this on ${peer}, unless you have already: baton floating add ${entry.address} ${options.join(" ")}`,
  ];
}

export interface RemoveOptions extends FloatingOptions {
  readonly force?: true;
}

export async function remove(shell: Shell, address: IpAddress, options: RemoveOptions): Promise<ExitCode> {
  const config = await readFloating(options);
  const entry = requireFloating(config, address);
  if (config === undefined) return exitCodes.refused;
  const agentStays = config.isInCluster || config.floating.some((other) => other.address !== address);
  if (!options.force) for (const each of agentStays ? [entry] : config.served) expectNoDrain(each);
  const state = new AddressStateFiles(config);
  if (agentStays) {
    const text = await validText(without(address, config, options), options);
    if (options.force) state.force(address);
    return apply(shell, text, options, { removed: address }, [`Removed ${address}.`]);
  }
  stopAgent(hostFiles(options.directory));
  await using _claim = await claimHost("baton floating rm");
  prepareStateDirectory(config.stateDirectory);
  removeFloating(config, (message) => shell.terminal.note(message));
  state.remove();
  rmSync(agentFile(options), { force: true });
  if (options.json) shell.terminal.json({ removed: address, agent: "stopped" });
  else
    shell.terminal.lines([
      [`Removed ${address}, the agent's configuration, and everything that baton had added to the kernel.`],
    ]);
  return exitCodes.done;
}

/** Connections that are not at the holder need the rules of both hosts. */
function expectNoDrain(entry: FloatingAddress): void {
  const { address } = entry;
  using census = new Census();
  const own = census.connections([entry]).get(address);
  const peers = surveyPeers(census, [entry]).get(address) ?? [];
  const isIn = (set: PeerSet, peer: IpAddress): boolean => census.ofPeer(set, peer)?.has(address) === true;
  // A peer also drains if it has paused, or if it has the address too and has reported that clients send here.
  const drains = ({ address: peer, role }: PeerView): boolean =>
    isIn("pausing", peer) || (isIn("answering", peer) && (role === "busy" || isIn("survived", peer)));
  const isAddressed = census.holds(address) && census.bypassed([entry], "quick").length === 0;
  const draining = isAddressed ? peers.find(drains)?.address : own && countOf(own) > 0 && "this host";
  if (!draining) return;
  const next = `run baton floating wait on ${draining}, or break the connections with --force`;
  throw new CommandFailed(exitCodes.refused, `${draining} may still have connections of ${address}`, next);
}

/** Writes the configuration. Only an agent that does not follow the file is restarted, and its rules stay meanwhile. */
async function apply(
  shell: Shell,
  text: string,
  options: FloatingOptions,
  change: Readonly<Record<string, IpAddress>>,
  notes: readonly string[],
): Promise<ExitCode> {
  const { terminal } = shell;
  const file = agentFile(options);
  replaceDurableFile(file, text);
  const applied = await untilApplied(shell, options);
  const drains = applied === undefined ? [] : describeDrains(applied.wanted, applied.served);
  const command =
    applied !== undefined || restartAgent(hostFiles(options.directory)) ? undefined : `baton agent --config ${file}`;
  const agent = command === undefined ? "The agent runs." : `Start or restart the agent: ${command}`;
  if (options.json) terminal.json({ ...change, file, agent: command === undefined ? "started" : "not-started" });
  else terminal.lines([`Wrote ${file}.`, agent, ...notes, ...drains].map((line) => [line]));
  return exitCodes.done;
}

function newDocument({ directory }: FloatingOptions): Document {
  const name = (hostname().split(".")[0] ?? "")
    .toLowerCase()
    .replace(/[^a-z0-9-]/g, "-")
    .replace(/^-+/, "")
    .slice(0, 63);
  return new Document({
    name: name || "host",
    stateDirectory: join(hostFiles(directory).state, "agent"),
  });
}

/** The file without this address. Other settings and comments stay. */
function without(address: IpAddress, config: HostConfig, options: FloatingOptions): Document {
  const document = parseDocument(decodeConfigText(readFileSync(agentFile(options))));
  const index = config.floating.findIndex((each) => each.address === address);
  const list = document.get("floating");
  if (index >= 0 && isSeq(list)) list.delete(index);
  if (config.isInCluster && isSeq(list) && list.items.length === 0) document.delete("floating");
  return document;
}

async function validText(document: Document, options: FloatingOptions): Promise<string> {
  const text = document.toString({ lineWidth: 0 });
  const parsed = parseConfig(await schemaOf(document.has("coordinators")), { file: agentFile(options), text, env: {} });
  if (!parsed.ok)
    throw new CommandFailed(exitCodes.wrongUsage, parsed.errors.map((error) => error.replace(/^\S+ /, "")).join("\n"));
  return text;
}
