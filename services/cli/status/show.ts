/** `baton status`: finds the cluster, or else this host's floating addresses, and prints the judgement. */
import { join } from "node:path";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { useIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import type { Finding } from "../../../src/core/status/findings.ts";
import { type Health, judge } from "../../../src/core/status/judge.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { explainFailure } from "../failure.ts";
import { hostKind } from "../host-kind.ts";
import { statusJson, statusLines } from "../render/status.ts";
import { hostFiles } from "../setup/host-files.ts";
import {
  adoptOwnIdentity,
  type CommonOptions,
  defaultEndpoints,
  endpointTexts,
  learnEndpoints,
  type Shell,
  usableEndpoints,
} from "../shell.ts";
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
    const isNamed = endpointTexts(shell, options).length > 0;
    const fallback = isNamed || own.length > 0 ? [] : [...defaultEndpoints([]), ...actAsCoordinator(shell)];
    if (!isNamed && own.length + fallback.length === 0 && hostKind(env).kind === "floating")
      return await (await import("./floating.ts")).showFloating(shell, options);
    const endpoints = fallback.length > 0 ? fallback : await usableEndpoints(shell, options);
    await using _learning = own.length > 0 ? await learnEndpoints(endpoints) : undefined;
    const facts = await gatherFacts(shell, endpoints);
    const judgement = judge(facts);
    if (options.json) terminal.json(statusJson(judgement, facts));
    else terminal.lines(statusLines(judgement, facts, terminal.style().width));
    if (judgement.leader === undefined) return exitCodes.unreachable;
    const isRedundant = judgement.isComplete && judgement.singleFailures.length === 0;
    if (judgement.health === "healthy" && options.redundant && !isRedundant) return exitCodes.failed;
    return exitCodeOf[judgement.health];
  } catch (error) {
    // A monitor reads standard output also when nothing is known.
    if (options.json && !signal.aborted) terminal.json({ health: "unknown", findings: [{ ...unanswered(error) }] });
    throw error;
  }
}

function unanswered(error: unknown): Finding {
  const [text = "", next] = explainFailure(error).lines.map((line) => line.replace(/^\w+: /, ""));
  return { id: "no-answer", severity: "failure", text, ...(next !== undefined && { next }) };
}

/** If this host's coordinator is down, root asks the others with its certificate. Returns them; none on other hosts. */
function actAsCoordinator({ env }: Shell): readonly string[] {
  try {
    const identity = Identity.read(join(hostFiles(env["BATON_DIRECTORY"]).state, "identity", "coordinator.json"));
    useIdentity(identity);
    return knownEndpoints(identity).all("coordinators");
  } catch {
    return [];
  }
}
