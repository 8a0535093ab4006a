/** The context of every command: terminal, environment, clock, and access to coordinators. */

import { randomUUID } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import { ownIdentity, useIdentity } from "../../src/cluster/authority/own-identity.ts";
import type { AuthorityClient } from "../../src/cluster/rpc/client/authority-client.ts";
import type { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import type { Clock } from "../../src/runtime/clock.ts";
import { defaultEndpoints, findEndpoints, findIdentityFile, namedEndpoints } from "../../src/runtime/discovery.ts";
import { type ExitCode, exitCodes } from "./exit-code.ts";
import { CommandFailed } from "./failure.ts";
import type { Terminal } from "./terminal.ts";

export interface Shell {
  readonly terminal: Terminal;
  readonly env: NodeJS.ProcessEnv;
  readonly clock: Clock;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
  /** Unique to this run, so that a request that is sent twice starts only one remap. */
  readonly idempotencyKey: string;
}

export function createShell(terminal: Terminal, env: NodeJS.ProcessEnv, clock: Clock, signal: AbortSignal): Shell {
  return { terminal, env, clock, signal, idempotencyKey: randomUUID() };
}

export interface CommonOptions {
  readonly json?: true;
  readonly endpoint?: string;
  /** The command has adopted the agent's identity, whose file only the agent may update. */
  readonly asAgent?: true;
}

/** Loads gRPC on demand, because `--help` and completion do not need it. */
export async function withCoordinators<T = ExitCode>(
  shell: Shell,
  options: CommonOptions,
  body: (coordinators: BatonClient) => Promise<T>,
): Promise<T> {
  const { BatonClient } = await import("../../src/cluster/rpc/client/baton-client.ts");
  const endpoints = await usableEndpoints(shell, options);
  await using _learning = options.asAgent ? undefined : await learnEndpoints(endpoints, shell.terminal);
  using coordinators = new BatonClient(endpoints, {
    signal: shell.signal,
    onWaiting: (reasons) => shell.terminal.note(`Waiting for a leading coordinator: ${reasons.join("; ")}`),
  });
  return await body(coordinators);
}

/** For commands about the cluster's members. */
export async function withAuthority(
  shell: Shell,
  options: CommonOptions,
  body: (authority: AuthorityClient) => Promise<ExitCode>,
): Promise<ExitCode> {
  const { AuthorityClient } = await import("../../src/cluster/rpc/client/authority-client.ts");
  const endpoints = await usableEndpoints(shell, options);
  await using _learning = await learnEndpoints(endpoints, shell.terminal, identityGraceMs);
  using authority = new AuthorityClient({ endpoints, signal: shell.signal });
  return await body(authority);
}

/** How long a command that has done its work waits for the list of the cluster's servers. */
const learningGraceMs = 100;
/** The same for a command about members, with which a person follows a rotation of the authority. */
const identityGraceMs = 2_000;
/** How long any command waits for a new certificate. */
const renewalGraceMs = 10_000;

/** Updates the person's saved endpoints and certificates while the command runs. */
export async function learnEndpoints(
  endpoints: readonly string[],
  terminal?: Terminal,
  graceMs = learningGraceMs,
): Promise<AsyncDisposable | undefined> {
  const identity = ownIdentity();
  const remote = endpoints.filter((endpoint) => !endpoint.startsWith("unix:"));
  if (identity === undefined || remote.length === 0) return undefined;
  const { PersonEndpoints } = await import("../../src/cluster/rpc/client/person-endpoints.ts");
  const learning = new PersonEndpoints(identity, remote);
  const { serial } = identity;
  const learnt = learning.begin();
  return {
    async [Symbol.asyncDispose]() {
      const wait = (ms: number): Promise<void> => Promise.race([learnt, setTimeout(ms, undefined, { ref: false })]);
      await wait(graceMs);
      if (learning.rotation === "followed") await wait(renewalGraceMs);
      learning[Symbol.dispose]();
      if (learning.rotation === "missed")
        terminal?.note(
          `warning: the cluster's CA is being replaced, and baton may not change ${identity.file}\n` +
            "next: run the command as the owner of that file, which must be writable and no link",
        );
      else if (learning.rotation === "followed" && identity.serial !== serial)
        terminal?.note("Your certificate is now of the cluster's new CA. Replace all copies of your identity.");
    },
  };
}

/** Updates the person's identity now, if a coordinator answers. */
export async function refreshOwnIdentity(shell: Shell, options: CommonOptions): Promise<void> {
  const known = ownIdentity()?.content.coordinators ?? (await adoptOwnIdentity(shell.env));
  const endpoints = [...endpointTexts(shell, options), ...known];
  await (await learnEndpoints(endpoints, shell.terminal, identityGraceMs))?.[Symbol.asyncDispose]();
}

export async function usableEndpoints(shell: Shell, options: CommonOptions): Promise<readonly string[]> {
  const { endpointForms, parseEndpoint } = await import("../../src/runtime/endpoint.ts");
  const own = await adoptOwnIdentity(shell.env);
  const endpoints = findEndpoints(shell.env, own, options.endpoint);
  const wrong = endpoints.find((endpoint) => parseEndpoint(endpoint) === undefined);
  if (wrong !== undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      `${JSON.stringify(wrong)} is not an endpoint`,
      `use ${endpointForms}, separated by commas`,
    );
  if (endpoints.length === 0) {
    const { hostKind } = await import("./host-kind.ts");
    const { found = "no coordinator endpoint is set", next } = hostKind(shell.env);
    throw new CommandFailed(exitCodes.wrongUsage, found, next);
  }
  return endpoints;
}

/** This host has floating addresses, and neither it nor the user knows a cluster. */
export async function hasOnlyFloating(shell: Shell, options: CommonOptions): Promise<boolean> {
  if (endpointTexts(shell, options).length > 0) return false;
  if ((await import("./host-kind.ts")).hostKind(shell.env).kind !== "floating") return false;
  return defaultEndpoints(await adoptOwnIdentity(shell.env)).length === 0;
}

/**
 * Acts as the person whose identity is in the file that `baton users add` describes. Returns the coordinators that the person
 * knows.
 */
export async function adoptOwnIdentity(env: NodeJS.ProcessEnv): Promise<readonly string[]> {
  const file = findIdentityFile(env);
  if (file === undefined) return [];
  const [{ Identity }, { knownEndpoints }] = await Promise.all([
    import("../../src/cluster/authority/identity.ts"),
    import("../../src/cluster/rpc/known-endpoints.ts"),
  ]);
  const identity = Identity.follow(file);
  useIdentity(identity);
  return knownEndpoints(identity).all("coordinators");
}

export function endpointTexts(shell: Shell, options: CommonOptions): string[] {
  return namedEndpoints(shell.env, options.endpoint);
}
