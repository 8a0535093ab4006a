/** Runs one check once. */

import { connect, isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import { type CheckParts, type Finding, partsOfCheck } from "../../core/api/check.ts";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { CheckRequest } from "../../core/node/state.ts";
import { systemClock } from "../../runtime/clock.ts";
import { get } from "../../runtime/http.ts";
import { failureText, runProgram } from "../../runtime/program.ts";
import { type CheckedHost, checkEndOf } from "./check-end.ts";
import { loopbackOf } from "./check-routes.ts";

export interface CheckCommand {
  readonly name: string;
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

export interface ProbeHost {
  /** From the agent's configuration. No other program is ever run. */
  readonly commands: readonly CheckCommand[];
  /** Whether a device of this host has the address. */
  has(address: IpAddress): boolean;
  listeners(): CheckedHost;
  /** Makes connections from the loopback address to this one stay on the host. */
  reach(address: IpAddress): void;
}

interface Endpoint {
  readonly host: string;
  readonly port: number;
  readonly localAddress?: string;
  readonly signal: AbortSignal;
}

const timeoutMs = 2_000;

export async function probe(request: CheckRequest, host: ProbeHost, signal: AbortSignal): Promise<Finding> {
  const parts = partsOfCheck(request.check);
  if (parts === undefined) return { passing: false, message: "this agent does not know such a check" };
  if (parts.kind === "command") return await runCommand(parts.name, request, host.commands, signal);
  const { address, private: own } = request;
  if (!host.has(own)) return { passing: false, message: `no interface of this host has ${own}` };
  const end = checkEndOf(request, parts.port, host.listeners());
  if (end.isPublic) host.reach(address);
  // baton's rules leave packets from the loopback address alone, so another instance can't answer in this one's place.
  const ends = { host: end.host, port: end.port, ...(end.isPublic && { localAddress: loopbackOf(familyOf(address)) }) };
  const found = await probeAt(parts, ends, address, signal);
  if (!found.passing || !end.isUnbound) return found;
  return { ...found, passing: false, deferred: true, message: `a server listens at ${own}, but none at ${address}` };
}

/** @param address what clients connect to. A request names it, unless the check has a host name. */
export async function probeAt(
  parts: Exclude<CheckParts, { kind: "command" }>,
  ends: Omit<Endpoint, "signal">,
  address: IpAddress,
  signal: AbortSignal,
): Promise<Finding> {
  const limit = systemClock.timeout(timeoutMs);
  try {
    return await ask(parts, { ...ends, signal: AbortSignal.any([signal, limit]) }, address);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (limit.aborted) return { passing: false, message: `no answer within ${timeoutMs / 1_000} s` };
    return { passing: false, message: code === "ECONNREFUSED" ? "the connection was refused" : firstLine(message) };
  }
}

/** OpenSSL's messages end with a line break. */
function firstLine(message: string): string {
  return message.split("\n")[0] ?? "";
}

function ask(
  parts: Exclude<CheckParts, { kind: "command" }>,
  endpoint: Endpoint,
  address: IpAddress,
): Promise<Finding> {
  return new Promise((resolve, reject) => {
    if (parts.kind === "tcp") {
      const socket = connect(endpoint, () => {
        resolve({ passing: true, message: "the connection was accepted" });
        socket.destroy();
      }).on("error", reject);
      return;
    }
    const isTls = parts.kind === "https";
    const name = parts.host ?? (familyOf(address) === 4 ? address : `[${address}]`);
    const omitsPort = parts.host !== undefined && parts.port === (isTls ? 443 : 80);
    const headers = { host: omitsPort ? name : `${name}:${parts.port}`, "user-agent": "baton-check" };
    // The request has no secret, and baton may not know the authority of the certificate.
    const tls = isTls && { rejectUnauthorized: false, servername: isIP(parts.host ?? address) === 0 ? name : "" };
    const request = isTls ? process.getBuiltinModule("node:https").get : get;
    request({ ...endpoint, ...tls, path: parts.path, headers, agent: false }, (response) => {
      const { statusCode = 0 } = response;
      const certificate = isTls && { isCertificateExpired: isCertificateExpired(response.socket as TLSSocket) };
      resolve({ passing: statusCode >= 200 && statusCode < 400, message: `HTTP status ${statusCode}`, ...certificate });
      response.on("error", reject).destroy();
    }).on("error", reject);
  });
}

function isCertificateExpired(socket: TLSSocket): boolean {
  return Date.parse(socket.getPeerCertificate().valid_to) < systemClock.nowMs();
}

export async function runCommand(
  name: string,
  request: Pick<CheckRequest, "address" | "private">,
  commands: readonly CheckCommand[],
  signal: AbortSignal,
): Promise<Finding> {
  const known = commands.find((one) => one.name === name);
  if (known === undefined) return { passing: false, message: "the agent's configuration has no such check" };
  const variables = { BATON_ADDRESS: request.address, BATON_PRIVATE_ADDRESS: request.private };
  const run = await runProgram(known.command, { variables, timeoutMs: known.timeoutMs, signal });
  return { passing: run.end === 0, message: `the command ${failureText(run)}` };
}
