/** `baton flows` on a host that has floating addresses and no cluster. It knows only its own connections. */
import type { FlowFilter } from "../../../src/core/api/requests.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { Census } from "../../../src/floating/census.ts";
import { flowsOf } from "../../../src/floating/drain/flows.ts";
import { surveyPeers } from "../../../src/floating/survey.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { limitNote } from "../render/flows.ts";
import { table } from "../render/table.ts";
import type { CommonOptions, Shell } from "../shell.ts";
import { readFloating, requireFloating } from "./host-config.ts";

export async function listFlows(
  { terminal, env }: Shell,
  filter: FlowFilter & { readonly address: IpAddress },
  options: CommonOptions,
): Promise<ExitCode> {
  const config = await readFloating({ directory: env["BATON_DIRECTORY"] });
  const [entry, owner] = [requireFloating(config, filter.address), config?.name ?? ""];
  if ((filter.owner ?? owner) !== owner)
    throw new CommandFailed(
      exitCodes.refused,
      `without a cluster, ${owner} knows only its own connections`,
      `run the command on ${filter.owner}`,
    );
  using census = new Census();
  const all = [...census.connections([entry])]
    .flatMap((own) => [...flowsOf(...own)])
    .filter(({ key }) => (filter.peer ?? key.peer) === key.peer);
  const flows = all.slice(0, filter.limit || undefined).map(({ key, state }) => ({ ...key, owner, state }));
  if (options.json) terminal.json(flows);
  else if (flows.length === 0) terminal.lines([["No open connections at this host."]]);
  else {
    const rows = flows.map((flow) => [flow.protocol, flow.peer, `${flow.peerPort}`, `${flow.port}`, owner, flow.state]);
    terminal.lines(table(["PROTO", "PEER", "PEER PORT", "PORT", "OWNER", "STATE"], rows, ["PEER PORT", "PORT"]));
    if (flows.length < all.length) terminal.note(limitNote(flows.length));
  }
  const peers = filter.owner === undefined ? (surveyPeers(census, [entry]).get(entry.address) ?? []) : [];
  const busy = peers.filter(({ role }) => role !== "idle");
  for (const { address } of busy) terminal.note(`${address} may have further connections. Run the command there too.`);
  return flows.length === 0 && busy.length > 0 ? exitCodes.failed : exitCodes.done;
}
