/** What the drain and the resume of a cluster's instance share: the connection, the wait for a plan, and its output. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { isUnknownCall } from "../../../src/cluster/rpc/client/leader-calls.ts";
import type { DrainRequest, EvacuationPlan } from "../../../src/core/api/evacuation.ts";
import { findEndpoints } from "../../../src/runtime/discovery.ts";
import { coordinatorSocket, hostFiles } from "../../../src/runtime/host-paths.ts";
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { withEvacuations } from "../evacuation/calls.ts";
import type { ProgressView } from "../evacuation/view.ts";
import { followEvacuation } from "../evacuation/watch.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { actAsMember } from "../members/host-identity.ts";
import { adoptOwnIdentity, type Shell } from "../shell.ts";
import type { HostOptions } from "./options.ts";

export interface Instance {
  readonly shell: Shell;
  readonly options: HostOptions;
  readonly coordinators: BatonClient;
  readonly name: string;
  /** The command runs on the instance. */
  readonly isHere: boolean;
  /** The command also takes care of the instance's floating addresses. */
  readonly isInPair: boolean;
}

type Unconnected = Omit<Instance, "coordinators">;

const pollMs = 500;

export async function connect(instance: Unconnected, body: (instance: Instance) => Promise<void>): Promise<void> {
  const { endpoint, asAgent } = await accessOf(instance);
  const options = { ...instance.options, ...(endpoint && { endpoint }), ...(asAgent && { asAgent }) };
  await withEvacuations(instance.shell, options, async (coordinators) => {
    await body({ ...instance, options, coordinators });
    return exitCodes.done;
  });
}

/** Root needs no certificate of a user for its own host. It uses the host's coordinator, or else the agent's certificate. */
async function accessOf({ shell, options, isHere }: Unconnected): Promise<Pick<HostOptions, "endpoint" | "asAgent">> {
  const { env } = shell;
  if (!isHere || findEndpoints(env, await adoptOwnIdentity(env), options.endpoint).length > 0) return {};
  const host = hostSettings(options.directory);
  const socket = `unix:${coordinatorSocket(hostFiles(options.directory))}`;
  // Just after a boot, the socket does not exist yet.
  if (host.coordinator?.listen?.includes(socket)) return { endpoint: socket };
  return { endpoint: actAsMember({ agent: host.agent ?? {} }, []).join(), asAgent: true };
}

export interface Patience {
  /** Monotonic milliseconds. */
  readonly endMs: number;
  /** Whether to ask again after this refusal. */
  waitsFor(refusal: CallFailed): boolean;
}

/** Throws the last refusal. */
export async function awaitPlan(
  instance: Instance,
  request: DrainRequest,
  patience: Patience,
): Promise<EvacuationPlan> {
  const { clock, signal } = instance.shell;
  for (; ; await clock.sleep(pollMs, signal)) {
    try {
      return await instance.coordinators.planDrain(request);
    } catch (error) {
      if (isUnknownCall(error)) throw olderLeader(request);
      if (!(error instanceof CallFailed && clock.monotonicMs() < patience.endMs && patience.waitsFor(error)))
        throw error;
    }
  }
}

function olderLeader({ source, resume }: DrainRequest): CommandFailed {
  const [first, second] = resume ? ["uncordon", "--undo"] : ["cordon", "--wait completed"];
  return new CommandFailed(
    exitCodes.refused,
    "the leading coordinator is too old for this command",
    `upgrade the control hosts, or run  baton instances ${first} ${source}  and  baton evacuate ${source} ${second}`,
  );
}

/** Returns when each address has moved or failed to. If none has moved, the leader has restored the cordon by then. */
export async function untilSwitched({ shell, coordinators }: Instance, id: string, view: ProgressView): Promise<void> {
  await followEvacuation(coordinators, { id, goal: "draining" }, view, shell.signal);
  for await (const { phase } of coordinators.watchEvacuation(id)) if (phase !== "moving") return;
}

export async function isCordoned({ coordinators, name }: Instance): Promise<boolean> {
  return (await coordinators.listInstances()).some((one) => one.name === name && one.cordoned);
}

/** With --json, standard output has only JSON. */
export function say({ shell: { terminal }, options }: Instance, sentences: readonly string[]): void {
  if (options.json) for (const sentence of sentences) terminal.note(sentence);
  else terminal.lines(sentences.map((sentence) => [sentence]));
}
