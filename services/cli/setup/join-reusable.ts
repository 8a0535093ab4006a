/** Joins with a reusable token, where no person can repeat the command. */
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { useIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { defaultName, type ReusableToken, tokenFor } from "../../../src/cluster/authority/reusable-token.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { NoCoordinator } from "../../../src/cluster/rpc/client/join-client.ts";
import { nameFault } from "../../../src/core/api/name.ts";
import { settingsOf } from "../../../src/runtime/host-settings.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { checkConfigFile, configFile, configuredName, isConfigured, prepareFiles } from "./host-files.ts";
import { type Admitted, admit, type JoinedHost, type JoinOptions, JoinRefused, setUp } from "./join.ts";
import { endAttempt, storedAttempt } from "./join-attempt.ts";
import { expectClusterOfToken } from "./one-cluster.ts";

export interface ReusableJoinOptions extends JoinOptions {
  /** Of the coordinators. */
  readonly endpoints: readonly string[];
  readonly name: string | undefined;
  readonly shell: Pick<Shell, "clock"> & { readonly terminal: Pick<Shell["terminal"], "note"> };
}

/** How long the command tries while no coordinator can decide. */
const joinPatienceMs = 300_000;
const memberAnswerMs = 30_000;
const retryMs = 2_000;
const suffixBytes = 3;

export async function joinWithReusable(options: ReusableJoinOptions, token: ReusableToken): Promise<JoinedHost> {
  const { files, hasNats } = options;
  if (hasNats) throw new CommandFailed(exitCodes.wrongUsage, "--nats is for coordinators, and the token is for agents");
  await askPatiently(options, (endpoint) =>
    expectClusterOfToken({ files, endpoint }, tokenFor(token, token.prefix), ["agent"]),
  );
  try {
    return await joinAnew(options, token);
  } catch (error) {
    // A script may run the command at every boot. With --hosting it asks for a change, so the refusal stays.
    const isRefused = error instanceof CommandFailed && error.exitCode === exitCodes.refused;
    const member = isRefused && options.hosting === undefined ? await findMember(options) : undefined;
    if (member === undefined) throw error;
    return member;
  }
}

/** This host's agent, if the coordinators still accept its certificate. */
async function findMember({ files, endpoints, signal }: ReusableJoinOptions): Promise<JoinedHost | undefined> {
  const file = isConfigured(files, "agent") ? settingsOf(configFile(files, "agent")).identity : undefined;
  if (file === undefined) return undefined;
  try {
    const identity = Identity.read(file);
    const { name, cluster } = identity.content;
    useIdentity(identity);
    using coordinators = new BatonClient(endpoints, { signal, requestedBy: name });
    await coordinators.listInstances({ timeoutMs: memberAnswerMs });
    return { role: "agent", name, cluster, started: { units: [], commands: [] } };
  } catch {
    return undefined;
  }
}

async function joinAnew(options: ReusableJoinOptions, token: ReusableToken): Promise<JoinedHost> {
  const { files } = options;
  const wanted = wantedName(options);
  prepareFiles(files);
  const earlier = storedAttempt(files, { id: token.id, role: "agent" })?.name;
  const name = wanted ?? earlier ?? defaultName(token.prefix, hostname(), randomBytes(suffixBytes).toString("hex"));
  const { admitted, endpoint } = await admitPatiently(options, token, name).catch((error: unknown) => {
    if (!(error instanceof JoinRefused && isFinal(error))) throw error;
    // The next call must not send a refused name or refused keys again.
    endAttempt(files, "agent");
    if (error.errorCause !== "revoked") throw error;
    // The cluster has forgotten the host since the earlier command.
    return admitPatiently(options, token, name);
  });
  return await setUp({ ...options, endpoint }, "agent", admitted);
}

/** An agent that is configured keeps its name. */
function wantedName({ files, name }: ReusableJoinOptions): string | undefined {
  const expected = name === undefined ? undefined : nameFault(name, "node");
  if (expected !== undefined) throw new CommandFailed(exitCodes.wrongUsage, `--name ${name}: expected ${expected}`);
  checkConfigFile(files, "agent");
  const configured = configuredName(files, "agent");
  if (configured === undefined || configured === (name ?? configured)) return configured ?? name;
  throw new CommandFailed(
    exitCodes.failed,
    `the agent of this host is called ${configured}, and --name is ${name}`,
    `omit --name, or delete ${configFile(files, "agent")} and run this command again`,
  );
}

function admitPatiently(
  options: ReusableJoinOptions,
  token: ReusableToken,
  name: string,
): Promise<{ readonly admitted: Admitted; readonly endpoint: string }> {
  return askPatiently(options, async (endpoint) => {
    const nowMs = options.shell.clock.nowMs();
    return { admitted: await admit({ ...options, endpoint, nowMs }, tokenFor(token, name)), endpoint };
  });
}

/** Asks the coordinators in turn, until one answers or refuses the host for good. */
async function askPatiently<T>(options: ReusableJoinOptions, ask: (endpoint: string) => Promise<T>): Promise<T> {
  const { endpoints, signal } = options;
  const { clock, terminal } = options.shell;
  const endMs = clock.monotonicMs() + joinPatienceMs;
  for (let round = 0; ; round++) {
    let passing: Error | undefined;
    let unknown: JoinRefused | undefined;
    for (const endpoint of endpoints) {
      try {
        return await ask(endpoint);
      } catch (error) {
        if (mayPass(error)) passing = error;
        // Coordinators up to 0.6.0 know no reusable token.
        else if (error instanceof JoinRefused && error.code === "ACCESS_DENIED" && !isFinal(error)) unknown = error;
        else throw error;
      }
    }
    if (passing === undefined)
      throw new CommandFailed(
        exitCodes.refused,
        unknown?.message ?? "no coordinator is named",
        "check that  baton nodes tokens  lists the token, and that the coordinators are newer than version 0.6.0",
      );
    if (clock.monotonicMs() >= endMs) throw passing;
    if (round === 0) terminal.note(`${passing.message}\nTrying again for up to five minutes.`);
    await clock.sleep(retryMs, signal);
  }
}

function mayPass(error: unknown): error is Error {
  if (!(error instanceof JoinRefused)) return error instanceof NoCoordinator;
  // A new instance may not have set its clock yet.
  return error.errorCause === "clock" || !["ACCESS_DENIED", "INVALID_ARGUMENT", "UNSUPPORTED"].includes(error.code);
}

function isFinal({ errorCause }: JoinRefused): boolean {
  return errorCause === "token" || errorCause === "revoked";
}
