/** `baton flows` on a host that has floating addresses and no cluster. It knows only its own connections. */

import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { FlowKey } from "../../../src/core/flow/flow.ts";
import { flowsOf } from "../../../src/floating/drain/flows.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { surveyPeers } from "../../../src/floating/survey.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { endsSelector, type FlowsOptions, only, unmatchable } from "../flows/selection.ts";
import { limitNote } from "../render/flows.ts";
import { table } from "../render/table.ts";
import type { Shell } from "../shell.ts";
import { readFloating, requireFloating } from "./host-config.ts";

export async function listFlows({ terminal, env }: Shell, options: FlowsOptions): Promise<ExitCode> {
  const config = await readFloating({ directory: env["BATON_DIRECTORY"] });
  const entries = options.address?.map((each) => requireFloating(config, each)) ?? config?.floating ?? [];
  const address = only(options.address);
  const owner = config?.name ?? "";
  const other = options.owner?.find((name) => name !== owner);
  if (other !== undefined)
    throw new CommandFailed(
      exitCodes.refused,
      `without a cluster, ${owner} knows only its own connections`,
      `run the command on ${other}`,
    );
  using kernelReader = new FloatingKernelReader();
  const matches = new Map<IpAddress, number>();
  const limit = options.limit || Number.POSITIVE_INFINITY;
  const selects = endsSelector(options);
  // One more than the limit shows that the list is incomplete.
  const isWanted = (key: FlowKey): boolean => {
    const found = matches.get(key.address) ?? 0;
    if (found > limit || !selects(key)) return false;
    matches.set(key.address, found + 1);
    return true;
  };
  const all = [...kernelReader.connections(entries, isWanted)].flatMap((own) => [...flowsOf(...own)]);
  const flows = all.slice(0, limit).map(({ key, state }) => ({ ...key, owner, state }));
  if (options.json) terminal.json(flows);
  else if (flows.length === 0) terminal.lines([["No open connections at this host."]]);
  else {
    const rows = flows.map((flow) => [
      flow.protocol,
      flow.peer,
      `${flow.peerPort}`,
      ...(address ? [] : [flow.address]),
      `${flow.port}`,
      owner,
      flow.state,
    ]);
    const header = ["PROTO", "PEER", "PEER PORT", ...(address ? [] : ["ADDRESS"]), "PORT", "OWNER", "STATE"];
    terminal.lines(table(header, rows, ["PEER PORT", "PORT"]));
    if (flows.length < all.length) terminal.note(limitNote(flows.length));
  }
  for (const warning of unmatchable(options, {})) terminal.note(warning);
  const peers = options.owner === undefined ? [...surveyPeers(kernelReader, entries).values()].flat() : [];
  const busy = new Set(peers.filter(({ role }) => role !== "idle").map((peer) => peer.address));
  for (const peer of busy) terminal.note(`${peer} may have further connections. Run the command there too.`);
  return flows.length === 0 && busy.size > 0 ? exitCodes.failed : exitCodes.done;
}
