/** `baton status`: finds the cluster, or else this host's floating addresses, and prints the judgement. */

import { dirname } from "node:path";
import { ownIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { CallFailed, hasCause } from "../../../src/cluster/rpc/client/failover.ts";
import type { Finding } from "../../../src/core/status/findings.ts";
import { type Health, judge } from "../../../src/core/status/judge.ts";
import { defaultEndpoints } from "../../../src/runtime/discovery.ts";
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed, explainFailure } from "../failure.ts";
import { hostKind } from "../host-kind.ts";
import { actAsMember } from "../members/host-identity.ts";
import { statusJson, statusLines } from "../render/status.ts";
import {
  adoptOwnIdentity,
  type CommonOptions,
  endpointTexts,
  learnEndpoints,
  type Shell,
  usableEndpoints,
} from "../shell.ts";
import { findStalledDisk } from "../stalled-disk.ts";
import { gatherFacts } from "./gather.ts";

export interface StatusOptions extends CommonOptions {
  readonly redundant?: true;
}

const exitCodeOf: Readonly<Record<Health, ExitCode>> = {
  healthy: exitCodes.done,
  degraded: exitCodes.failed,
  failing: exitCodes.refused,
};

export async function showStatus(shell: Shell, options: StatusOptions): Promise<ExitCode> {
  const { terminal, env, signal } = shell;
  try {
    const own = await adoptOwnIdentity(env);
    const named = endpointTexts(shell, options);
    const ofHost = own.length > 0 ? [] : actAsMember(hostSettings(env["BATON_DIRECTORY"]), named);
    const fallback = named.length + own.length > 0 ? [] : [...new Set([...defaultEndpoints([]), ...ofHost])];
    if (named.length + own.length + fallback.length === 0 && hostKind(env).kind === "floating")
      return await (await import("./floating.ts")).showFloating(shell, options);
    const endpoints = fallback.length > 0 ? fallback : await usableEndpoints(shell, options);
    await using _learning = own.length > 0 ? learnUnlessStalled(endpoints) : undefined;
    const facts = await gatherFacts(shell, endpoints).catch((error: unknown) => {
      throw ofHost.length > 0 ? withUpgradeAdvice(error) : error;
    });
    const judgement = judge(facts);
    if (options.json) terminal.json(statusJson(judgement, facts));
    else terminal.lines(statusLines(judgement, facts, terminal.style().width, options.redundant));
    if (judgement.leader === undefined) return exitCodes.unreachable;
    const isRedundant = judgement.isComplete && judgement.singleFailures.length === 0;
    if (judgement.health === "healthy" && options.redundant && !isRedundant) return exitCodes.failed;
    return exitCodeOf[judgement.health];
  } catch (error) {
    if (!signal.aborted) await showUnknown(shell, options, error);
    throw error;
  }
}

/** Learning may write beside the person's identity, and the command would then wait for that disk. */
function learnUnlessStalled(endpoints: readonly string[]): AsyncDisposable {
  const file = ownIdentity()?.file;
  const learning = findStalledDisk(file === undefined ? [] : [dirname(file)]).then((trouble) =>
    trouble === undefined ? learnEndpoints(endpoints) : undefined,
  );
  return { [Symbol.asyncDispose]: async () => await (await learning)?.[Symbol.asyncDispose]() };
}

/** Coordinators of 0.3.0 refuse the roles of nodes. */
export function withUpgradeAdvice(error: unknown): unknown {
  if (!hasCause(error, "role")) return error;
  const message = "the coordinator's version shows the status only to users and control hosts";
  return new CommandFailed(
    exitCodes.refused,
    message,
    "run  baton status  on a control host, or upgrade the coordinators",
  );
}

/** A monitor reads standard output also when nothing is known. */
async function showUnknown(shell: Shell, options: StatusOptions, error: unknown): Promise<void> {
  const isMember = ["coordinator", "member"].includes(hostKind(shell.env).kind);
  const host = isMember ? await (await import("./host.ts")).reportHost(shell) : undefined;
  const findings = [unanswered(error), ...(host?.findings ?? [])].map((finding) => ({ ...finding }));
  if (options.json) shell.terminal.json({ health: "unknown", findings, ...(host && { host: host.json }) });
  else if (host !== undefined) shell.terminal.lines(host.lines);
}

function unanswered(error: unknown): Finding {
  const [text = "", next] = explainFailure(error).lines.map((line) => line.replace(/^\w+: /, ""));
  const cause = error instanceof CallFailed ? error.received.cause : undefined;
  return {
    id: "no-answer",
    severity: "failure",
    text,
    ...(next !== undefined && { next }),
    ...(cause && { causes: [cause] }),
  };
}
