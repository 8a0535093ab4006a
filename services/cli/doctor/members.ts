/** Whether everybody who uses the cluster has a certificate, and what is left to do. */

import { AuthorityClient, type RotationProgress } from "../../../src/cluster/rpc/client/authority-client.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { logCommand } from "../../../src/core/api/log-command.ts";
import { certificateAdvice } from "../../../src/core/status/dates.ts";
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { adviceFor, awaitedText } from "../render/rotation.ts";
import { judgeHostDates } from "../status/host-dates.ts";
import type { CheckResult } from "./check.ts";

const name = "certificates";

export async function checkCertificates(endpoints: readonly string[], signal: AbortSignal): Promise<CheckResult> {
  using authority = new AuthorityClient({ endpoints, signal });
  using cluster = new BatonClient(endpoints, { signal });
  try {
    const { credentials, plainAccepted, natsOpen, natsAccountShared, natsOutdated, rotation } =
      await authority.credentials();
    const invalid = certificateAdvice(credentials.filter(({ revoked }) => !revoked));
    if (invalid !== undefined) return { name, state: "failed", found: invalid.text, next: invalid.next };
    if (natsOutdated.length > 0) return { name, state: "failed", ...outdatedNats(natsOutdated) };
    if (rotation !== undefined) return { name, state: "limited", ...unfinished(rotation) };
    if (natsOpen)
      return {
        name,
        state: "limited",
        found: "nats-server accepts every client",
        next: "include nats-users.conf in its configuration, and restart it",
      };
    if (!plainAccepted && natsAccountShared)
      return {
        name,
        state: "limited",
        found: "every connection needs a certificate, but members can write to the coordinators' streams in NATS",
        next: "add two control hosts, or move the streams to separate accounts (docs/operations/security.md, A running cluster)",
      };
    if (!plainAccepted) return { name, state: "ok", found: "every connection needs a certificate" };
    const valid = credentials.filter(({ revoked }) => !revoked);
    const certified = new Set(valid.map((one) => `${one.role} ${one.name}`));
    return judgeMembers((await activeMembers(cluster)).filter((member) => !certified.has(member)));
  } catch (error) {
    signal.throwIfAborted();
    if (!(error instanceof CallFailed)) throw error;
    const { code, message } = error.received;
    if (code !== "UNSUPPORTED") return { name, state: "unknown", found: message };
    return {
      name,
      state: "limited",
      found: "this cluster has no CA: any host that reaches its ports can use it",
      next: "run  baton init  on a coordinator's host",
    };
  }
}

/** Has results only for faults. */
export async function checkHostDates(directory: string, signal: AbortSignal): Promise<CheckResult[]> {
  return (await judgeHostDates(hostSettings(directory), signal)).map(({ id, text, next = "" }) => {
    return { name: id === "clocks-differ" ? "clock" : "own certificates", state: "failed", found: text, next };
  });
}

function unfinished(rotation: RotationProgress): { readonly found: string; readonly next: string } {
  const found = "the CA is being replaced, and the old one is still valid";
  if (rotation.awaited.length > 0)
    return { found: `${found}; that waits for ${awaitedText(rotation)}`, next: adviceFor(rotation) };
  return { found, next: `run  baton nodes rotate-authority${rotation.held ? "" : " --status"}` };
}

export function outdatedNats(servers: readonly string[]): { readonly found: string; readonly next: string } {
  return {
    found: `NATS at ${servers.join(", ")} has not loaded the present members, so it may admit revoked ones and refuse new ones`,
    next: `on that host, start or upgrade the coordinator, mend the errors that  ${logCommand("nats")}  shows, and reload nats-server`,
  };
}

/** As "ROLE NAME": the services of one host often have the same name. */
async function activeMembers(cluster: BatonClient): Promise<string[]> {
  const [instances, gateways, members] = await Promise.all([
    cluster.listInstances(),
    cluster.listGateways(),
    cluster.listMembers(),
  ]);
  const nodes = [
    ...instances.filter(({ connected }) => connected).map((node) => `agent ${node.name}`),
    ...gateways.filter(({ connected }) => connected).map((node) => `gateway ${node.name}`),
  ];
  // A hosted tracker uses the certificate of its agent.
  const alive = members
    .filter(({ state }) => state === "alive")
    .map((member) => `${member.roles.includes("agent") ? "agent" : member.roles[0]} ${member.name}`);
  return [...new Set([...nodes, ...alive])].sort();
}

/** `missing`: active members without a certificate. */
function judgeMembers(missing: readonly string[]): CheckResult {
  if (missing.length === 0)
    return {
      name,
      state: "limited",
      found: "every member has a certificate, and connections without one are still accepted",
      next: "run  baton nodes require-certificates",
    };
  const [role, first] = missing[0]?.split(" ") ?? [];
  return {
    name,
    state: "limited",
    found: `without a certificate: ${missing.join(", ")}`,
    next: `run  baton nodes add ${first} --role ${role}  and the command that it prints on ${first}`,
  };
}
