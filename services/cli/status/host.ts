/** What a member knows by itself, from its files and its kernel. `baton status` shows it when no coordinator answers. */

import { claimFileCodec, claimFileIn } from "../../../src/agent/claims/claim-file.ts";
import { agentStateFile } from "../../../src/agent/config.ts";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import type { Json } from "../../../src/core/api/json.ts";
import type { Finding } from "../../../src/core/status/findings.ts";
import { type HostAddress, type HostAddressState, hostAddresses } from "../../../src/core/status/host-addresses.ts";
import { listed } from "../../../src/core/status/words.ts";
import { gatewayStateFile } from "../../../src/gateway/config.ts";
import { GatewayStateDisk } from "../../../src/gateway/state-disk.ts";
import { lockHolderPid } from "../../../src/host/kernel/host-lock.ts";
import { type HostSettings, hostSettings, writtenDirectories } from "../../../src/runtime/host-settings.ts";
import { type FileContent, readStateFile } from "../../../src/runtime/state-file.ts";
import { version } from "../../../src/runtime/version.ts";
import { localAddresses } from "../backup/saved-host.ts";
import { findingLines } from "../render/status.ts";
import { table } from "../render/table.ts";
import type { Line } from "../render/text.ts";
import type { Shell } from "../shell.ts";
import { judgeDisks } from "../stalled-disk.ts";
import { findPortNotes, judgeFloating } from "./floating.ts";
import { judgeHostDates } from "./host-dates.ts";

export interface HostReport {
  readonly json: Json;
  readonly findings: readonly Finding[];
  readonly lines: readonly Line[];
}

/** `private`: to which a gateway translates it. */
type Row = HostAddress & { readonly private?: string };

const rowsMax = 12;
/** Short, because the command has waited for the coordinators already. */
const clockWaitMs = 300;

const stateTexts: Readonly<Record<HostAddressState, string>> = {
  held: "this host holds it",
  "not-held": "was mapped here, but no interface of this host has it",
  standby: "this host is a standby",
  draining: "has moved away, and its old connections stay here",
  "in-remap": "this host takes part in its remap",
  relayed: "this host passes it on",
  mapped: "mapped to this host",
};

export async function reportHost({ env, terminal, clock, signal }: Shell): Promise<HostReport> {
  const settings = hostSettings(env["BATON_DIRECTORY"]);
  const services = Object.entries(settings).map(([role, { name = "" }]) => ({ role, name }));
  const findings = [
    ...(await judgeHostDates(settings, clock.timeout(clockWaitMs, signal))),
    ...(await judgeDisks(writtenDirectories(settings))),
    ...(await stoppedNode(settings)),
  ];
  const unreadable = (error: unknown): undefined => {
    const text = `This host's state can't be read: ${error instanceof Error ? error.message : String(error)}.`;
    findings.push({ id: "host-unreadable", severity: "warning", text });
  };
  const addresses = await savedAddresses(settings).catch(unreadable);
  const floating = settings.agent?.floating?.length ? await judgeFloating(env).catch(unreadable) : undefined;
  if (floating) findings.push(...floating.findings, ...((await findPortNotes(env).catch(unreadable)) ?? []));
  const named = listed(services.map(({ role, name }) => `the ${role} ${name}`.trim()));
  return {
    findings,
    json: {
      services,
      ...(addresses && { addresses: addresses.map((row) => ({ ...row })) }),
      ...(floating && { floating: floating.views }),
    },
    lines: [
      ...findings.flatMap((finding) => findingLines(finding, terminal.style().width)),
      [`The cluster's health is unknown. This host has baton ${version}, with ${named}.`],
      ...(addresses ? [[], ...addressLines(addresses)] : []),
      ...(floating ? [[], ...floating.lines] : []),
      [],
    ],
  };
}

async function stoppedNode({ agent, gateway }: HostSettings): Promise<Finding[]> {
  const role = agent ? "agent" : gateway && "gateway";
  if (role === undefined || (await lockHolderPid()) !== "none") return [];
  const next = `systemctl start baton-${role}`;
  return [{ id: "host-stopped", severity: "warning", text: `This host's ${role} does not run.`, next }];
}

/** Undefined if no leader has sent this host a state. */
export async function savedAddresses({ agent, gateway }: HostSettings): Promise<readonly Row[] | undefined> {
  const { stateDirectory } = agent ?? gateway ?? {};
  if (stateDirectory === undefined) return undefined;
  if (agent === undefined) {
    const saved = valueIn(await new GatewayStateDisk(gatewayStateFile({ stateDirectory })).read());
    return saved?.state.mappings.map((one) => ({ address: one.address, state: "mapped", private: one.private }));
  }
  const saved = valueIn(await readStateFile(agentStateFile({ stateDirectory }), desiredStateCodec("agent")));
  if (saved === undefined) return undefined;
  const { order, claims = [] } = valueIn(await readStateFile(claimFileIn(stateDirectory), claimFileCodec)) ?? {};
  return hostAddresses({
    ordered: saved.state.addresses,
    standbyFor: (order?.claims ?? []).flatMap(({ address, turn }) => (turn === undefined ? [] : [address])),
    taken: claims.flatMap(({ address, taken }) => (taken === undefined ? [] : [address])),
    onDevices: localAddresses(),
  });
}

function valueIn<T>(content: FileContent<T>): T | undefined {
  if (content.kind === "damaged") throw new Error(content.message);
  return content.kind === "found" ? content.value : undefined;
}

function addressLines(addresses: readonly Row[]): Line[] {
  if (addresses.length === 0) return [["The last leader gave this host no public address."]];
  const rows = addresses
    .slice(0, rowsMax)
    .map((one) => [one.address, one.private === undefined ? stateTexts[one.state] : `mapped to ${one.private}`]);
  const free = addresses.find(({ state }) => state === "standby" || state === "not-held");
  return [
    ...table(["ADDRESS", "LAST KNOWN HERE"], rows),
    ...(addresses.length > rowsMax ? [[`${addresses.length - rowsMax} more: baton status --json`]] : []),
    ...(free ? [[`If no host answers for it:  baton addresses take ${free.address}`]] : []),
  ];
}
