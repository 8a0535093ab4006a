/** `baton floating rm` */

import { rmSync } from "node:fs";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { AddressStateFiles } from "../../../src/floating/address-state.ts";
import { Handover } from "../../../src/floating/handover/handover.ts";
import { HandoverFile } from "../../../src/floating/handover/record.ts";
import { takeBack } from "../../../src/floating/handover/steps.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { forgetProposal } from "../../../src/floating/ports/proposals.ts";
import { removeFloating } from "../../../src/floating/removal.ts";
import { type PeerView, surveyPeers } from "../../../src/floating/survey.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import type { PeerSet } from "../../../src/host/dataplane/floating/sets.ts";
import { claimHost } from "../../../src/host/kernel/host-claim.ts";
import { replaceDurableFile } from "../../../src/runtime/durable-file.ts";
import { prepareStateDirectory } from "../../../src/runtime/state-file.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { hostFiles, stopAgent } from "../setup/host-files.ts";
import type { Shell } from "../shell.ts";
import { setShutdownLimit } from "../shutdown/units.ts";
import { activate, validText, without } from "./edit.ts";
import { agentFile, type FloatingOptions, readFloating, requireFloating } from "./host-config.ts";

export interface RemoveOptions extends FloatingOptions {
  readonly force?: true;
}

export async function remove(shell: Shell, address: IpAddress, options: RemoveOptions): Promise<ExitCode> {
  const config = await readFloating(options);
  const entry = requireFloating(config, address);
  if (config === undefined) return exitCodes.refused;
  const agentStays = config.isInCluster || config.floating.some((other) => other.address !== address);
  if (!options.force) for (const each of agentStays ? [entry] : config.served) expectNoDrain(each);
  const isDrained = new HandoverFile(config).read() !== undefined;
  if (!options.force && isDrained)
    throw new CommandFailed(exitCodes.refused, "this host is drained", "run  baton resume  first, or give --force");
  if (isDrained && config.floating.every((other) => other.address === address)) {
    using handover = new Handover(config, shell);
    shell.terminal.note(await takeBack(handover, config.mover?.resume));
  }
  const state = new AddressStateFiles(config);
  if (agentStays) {
    const text = await validText(without([address], config, options), options);
    if (options.force) state.force(address);
    replaceDurableFile(agentFile(options), text);
    forgetProposal(agentFile(options), address);
    return activate(shell, options, { removed: address }, [`Removed ${address}.`]);
  }
  if (options.directory === undefined) setShutdownLimit("off");
  stopAgent(hostFiles(options.directory));
  await using _claim = await claimHost("baton floating rm");
  prepareStateDirectory(config.stateDirectory);
  removeFloating(config, (message) => shell.terminal.note(message));
  state.remove();
  forgetProposal(agentFile(options), address);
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
  using kernelReader = new FloatingKernelReader();
  const own = kernelReader.count([entry]).get(address);
  const peers = surveyPeers(kernelReader, [entry]).get(address) ?? [];
  const isIn = (set: PeerSet, peer: IpAddress): boolean => kernelReader.ofPeer(set, peer)?.has(address) === true;
  // A peer also drains if it has paused, or if it has the address too and has reported that clients send here.
  const drains = ({ address: peer, role }: PeerView): boolean =>
    isIn("pausing", peer) || (isIn("answering", peer) && (role === "busy" || isIn("survived", peer)));
  const isAddressed = kernelReader.holds(address) && kernelReader.bypassed([entry], "quick").length === 0;
  const draining = isAddressed ? peers.find(drains)?.address : own && own.total > 0 && "this host";
  if (!draining) return;
  const next = `run baton floating wait on ${draining}, or break the connections with --force`;
  throw new CommandFailed(exitCodes.refused, `${draining} may still have connections of ${address}`, next);
}
