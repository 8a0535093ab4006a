/** `baton console`: serves the page for a cluster, or for this host's floating addresses, until Ctrl-C. */

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { ports } from "../../../src/core/api/ports.ts";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { openBrowser } from "../../../src/runtime/browser.ts";
import { formatEndpoint, isLoopback, parseEndpoint } from "../../../src/runtime/endpoint.ts";
import { ListenFault } from "../../../src/runtime/listen-fault.ts";
import { Board } from "../../console/board.ts";
import { loadPageFiles } from "../../console/http/page-files.ts";
import { ConsoleServer } from "../../console/http/server.ts";
import { catalogue } from "../catalogue.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { hasOnlyFloating, type Shell } from "../shell.ts";
import type { ClusterOptions } from "./cluster.ts";
import { faultOf } from "./command-line.ts";

export interface ConsoleOptions extends ClusterOptions {
  readonly listen?: string;
  readonly hostName?: readonly string[];
  readonly readOnly?: true;
  readonly open: boolean;
}

const defaultListen = `127.0.0.1:${ports.console}`;
const tokenForm = /^[\w-]{16,128}$/;

export async function serveConsole(shell: Shell, options: ConsoleOptions): Promise<ExitCode> {
  const { terminal, env, clock, signal } = shell;
  const { host, port } = listenAddress(options);
  const token = env["BATON_CONSOLE_TOKEN"] ?? newSecret();
  if (!tokenForm.test(token))
    throw new CommandFailed(exitCodes.wrongUsage, "BATON_CONSOLE_TOKEN must have 16 to 128 letters, digits, - and _");
  using resources = new DisposableStack();
  const board = resources.use(new Board(clock));
  // Each source loads code that the other does not need.
  const source = (await hasOnlyFloating(shell, options))
    ? await (await import("./pair.ts")).openPair(shell, board)
    : await (await import("./cluster.ts")).openCluster(shell, options, board, resources);
  board.note("session", { ...source.session, ...(options.readOnly && { mayAct: false, mayAddHosts: false }) });
  board.note("commands", Object.keys(catalogue));
  const ticket = options.open && !options.readOnly ? newSecret() : undefined;
  const ownNames = isOnLoopback(host) ? [] : [hostname(), host];
  const hostNames = ["localhost", ...ownNames, ...(options.hostName ?? [])].map((name) => name.toLowerCase());
  const served = { token, ticket, hostNames, isReadOnly: options.readOnly === true, files: await loadPageFiles() };
  using server = new ConsoleServer({ source, board, clock, faultOf, ...served });
  const bound = await server.listen(host, port).catch((error: Error) => {
    if (options.listen === undefined) return server.listen(host, 0);
    throw new CommandFailed(exitCodes.failed, new ListenFault("--listen", options.listen, error).message);
  });
  const origin = `http://${formatEndpoint(host === "0.0.0.0" || host === "::" ? hostname() : host, bound)}`;
  const url = `${origin}/#token=${token}`;
  if (options.json) terminal.json({ url });
  else terminal.write(`The console is at ${url}\nEverybody who has this URL can use it as you. Ctrl-C stops it.\n`);
  if (!options.json && isOnLoopback(host)) terminal.write(sshAdvice(host, bound, env));
  // Other users can read the arguments of a process. So the browser gets a ticket that works once, and not the token.
  if (ticket !== undefined)
    openBrowser(`${origin}/#ticket=${ticket}`, env, () =>
      terminal.note("No browser could be started. Open the URL yourself."),
    );
  await source.run(signal);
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

function sshAdvice(host: string, port: number, env: NodeJS.ProcessEnv): string {
  const endpoint = formatEndpoint(host, port);
  const user = env["SUDO_USER"] || env["USER"];
  const forward = host === "127.0.0.1" ? `${port}:${endpoint}` : `'${endpoint}:${endpoint}'`;
  const command = `ssh -N -L ${forward} ${user ? `${user}@` : ""}${hostname()}`;
  return `To open the URL on another host, first run there:  ${command}\n`;
}
