/** `baton console`: connects to the cluster as the person who runs it, and serves the page until Ctrl-C. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { callAccess } from "../../../src/cluster/authority/call-access.ts";
import type { Identity } from "../../../src/cluster/authority/identity.ts";
import { ownIdentity } from "../../../src/cluster/authority/own-identity.ts";
import type { Subject } from "../../../src/cluster/authority/role.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { openBrowser } from "../../../src/runtime/browser.ts";
import { formatEndpoint, isLoopback, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import { listenFault } from "../../../src/runtime/listen-fault.ts";
import { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import { Board } from "../../console/cluster/board.ts";
import type { Connection } from "../../console/cluster/connection.ts";
import { Mirror } from "../../console/cluster/mirror.ts";
import { loadPageFiles } from "../../console/http/page-files.ts";
import { ConsoleServer } from "../../console/http/server.ts";
import type { Session } from "../../console/model/tables.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { hostFiles } from "../setup/host-files.ts";
import { type CommonOptions, type Shell, usableEndpoints } from "../shell.ts";
import { faultOf, parsePolicy } from "./command-line.ts";

export interface ConsoleOptions extends CommonOptions {
  readonly listen?: string;
  readonly hostName?: readonly string[];
  readonly readOnly?: true;
  readonly nats?: string;
  readonly open: boolean;
}

const defaultListen = "127.0.0.1:7480";
const tokenForm = /^[\w-]{16,128}$/;

export async function serveConsole(shell: Shell, options: ConsoleOptions): Promise<ExitCode> {
  const { terminal, env, clock, signal } = shell;
  const { host, port } = listenAddress(options);
  const token = env["BATON_CONSOLE_TOKEN"] ?? newSecret();
  if (!tokenForm.test(token))
    throw new CommandFailed(exitCodes.wrongUsage, "BATON_CONSOLE_TOKEN must have 16 to 128 letters, digits, - and _");
  const endpoints = await usableEndpoints(shell, options);
  const isLocal = endpoints.every((endpoint) => endpoint.startsWith("unix:"));
  const person = isLocal ? undefined : ownIdentity();

  using client = new BatonClient(endpoints, { signal, ...(person?.file && { identity: person.file }) });
  const connectEvents = eventsConnector(shell, options, endpoints, person);
  const connection: Connection = {
    client,
    clock,
    endpoints: () => currentEndpoints(endpoints, person),
    connectEvents,
    parsePolicy,
    faultOf,
  };
  using board = new Board(clock);
  board.note("session", sessionOf(person?.subject, options));
  const mirror = new Mirror(connection, board);
  const ticket = options.open && !options.readOnly ? newSecret() : undefined;
  const ownNames = isOnLoopback(host) ? [] : [hostname(), host];
  const hostNames = ["localhost", ...ownNames, ...(options.hostName ?? [])].map((name) => name.toLowerCase());
  const served = { token, ticket, hostNames, isReadOnly: options.readOnly === true, files: await loadPageFiles() };
  using server = new ConsoleServer({ connection, mirror, board, ...served });
  const bound = await server.listen(host, port).catch((error: Error) => {
    if (options.listen === undefined) return server.listen(host, 0);
    throw new CommandFailed(exitCodes.failed, listenFault("--listen", options.listen, error));
  });
  const origin = `http://${formatEndpoint(host === "0.0.0.0" || host === "::" ? hostname() : host, bound)}`;
  const url = `${origin}/#token=${token}`;
  if (options.json) terminal.json({ url });
  else terminal.write(`The console is at ${url}\nEverybody who has this URL can use it as you. Ctrl-C stops it.\n`);
  // Other users can read the arguments of a process. So the browser gets a ticket that works once, and not the token.
  if (ticket !== undefined)
    openBrowser(`${origin}/#ticket=${ticket}`, env, () =>
      terminal.note("No browser could be started. Open the URL yourself."),
    );
  await mirror.run(signal);
  return exitCodes.interrupted;
}

function newSecret(): string {
  return randomBytes(24).toString("base64url");
}

/** A name that begins like a loopback address may resolve to any other. */
function isOnLoopback(host: string): boolean {
  return isLoopback(host) && (host === "localhost" || parseIpAddress(host) !== undefined);
}

function listenAddress({ listen = defaultListen, readOnly }: ConsoleOptions): { host: string; port: number } {
  const endpoint = parseEndpoint(listen);
  if (endpoint?.kind !== "tcp")
    throw new CommandFailed(exitCodes.wrongUsage, `--listen ${listen}: expected host:port, such as ${defaultListen}`);
  if (isOnLoopback(endpoint.host) || readOnly) return endpoint;
  throw new CommandFailed(
    exitCodes.wrongUsage,
    `--listen ${listen} needs --read-only, because the token would cross the network without encryption`,
    "add --read-only, or forward the loopback port with ssh -L",
  );
}

/** Callers of the Unix socket have no role: the coordinator allows them everything. */
function sessionOf(person: Subject | undefined, { readOnly }: ConsoleOptions): Session {
  const isOperator = person === undefined || callAccess["baton.v1.RemapService/CreateRemap"]?.includes(person.role);
  return { ...(person && { person }), mayAct: isOperator === true && !readOnly };
}

/** The client saves the coordinators that it learns beside the person's identity. */
function currentEndpoints(first: readonly string[], person: Identity | undefined): readonly string[] {
  const known = person && knownEndpoints(person);
  known?.reload();
  return [...new Set([...first, ...(known?.all("coordinators") ?? [])])];
}

/** Root on a control host needs no identity of its own, and reads NATS with that of the host's coordinator. */
function eventsConnector(
  { env }: Shell,
  { nats }: ConsoleOptions,
  endpoints: readonly string[],
  person: Identity | undefined,
): Connection["connectEvents"] {
  const { state, run } = hostFiles(env["BATON_DIRECTORY"]);
  const ofHost = join(state, "identity", "coordinator.json");
  const isOwnHost = endpoints.includes(`unix:${join(run, "coordinator.sock")}`) && existsSync(ofHost);
  const identity = person?.file ?? (isOwnHost ? ofHost : nats && ownIdentity()?.file);
  if (identity === undefined && nats === undefined) return undefined;
  return () => BatonEvents.connect(nats ?? [], { identity, name: "baton console" });
}
