/** What the drain and the resume of a cluster's instance share: the connection, the request and the output. */

import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { isUnknownCall, readArgument } from "../../../src/cluster/rpc/client/leader-calls.ts";
import type { HostContext } from "../../../src/cluster/rpc/client/maintenance/host-steps.ts";
import { hostRequest, withoutPairOverrides } from "../../../src/cluster/rpc/options/host-request.ts";
import type { DrainHostRequest } from "../../../src/core/api/maintenance.ts";
import { overridesOf } from "../../../src/core/api/overrides.ts";
import type { DrainNews } from "../../../src/core/maintenance/drain-news.ts";
import { findEndpoints } from "../../../src/runtime/discovery.ts";
import { coordinatorSocket, hostFiles } from "../../../src/runtime/host-paths.ts";
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { withEvacuations } from "../evacuation/calls.ts";
import { connectionsLine, ProgressView } from "../evacuation/view.ts";
import { followEvacuation } from "../evacuation/watch.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { actAsMember } from "../members/host-identity.ts";
import { adoptOwnIdentity, type Shell } from "../shell.ts";
import type { HostOptions } from "./options.ts";
import { RemapStory } from "./remap-story.ts";
import { Story } from "./story.ts";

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

export function requestOf({ name, options }: Instance): DrainHostRequest {
  const { to, onDeadline, dryRun } = options;
  const { deadline: deadlineMs, cutOver: cutOverMs, closeIdle: closeIdleMs, check: checks } = options;
  return readArgument(hostRequest, {
    ...{ instance: name, to, dryRun, deadlineMs, onDeadline, cutOverMs, closeIdleMs, checks },
    ...withoutPairOverrides(overridesOf(options)),
  });
}

/** The output of one command. */
export interface Telling {
  readonly story: Story;
  /** It sees no remap with --json. */
  readonly remaps: RemapStory;
  /** For a drain. */
  readonly news?: DrainNews;
}

export function tellingOf({ shell, options }: Instance): Telling {
  const story = new Story(shell, options);
  return { story, remaps: new RemapStory(shell, story) };
}

export function contextOf(instance: Instance, { story, remaps, news }: Telling): HostContext {
  const { shell, options, coordinators, name, isInPair } = instance;
  const view = options.json ? new ProgressView(shell, { source: name, json: true, lineOf: connectionsLine }) : remaps;
  return {
    calls: coordinators,
    clock: shell.clock,
    signal: shell.signal,
    isInPair,
    onWaiting: (text) => story.note(`Waiting, because ${text}`),
    onStatus: (status) => story.say(news?.linesOf(status) ?? []),
    show: (id, goal, signal) => followEvacuation(coordinators, { id, goal }, view, signal),
  };
}

export function explainOlderLeader(name: string, command: "drain" | "resume"): (error: unknown) => never {
  const [first, second] = command === "resume" ? ["uncordon", "--undo"] : ["cordon", "--wait completed"];
  return (error) => {
    if (!isUnknownCall(error)) throw error;
    throw new CommandFailed(
      exitCodes.refused,
      "the leading coordinator is too old for this command",
      `upgrade the control hosts, or run  baton instances ${first} ${name}  and  baton evacuate ${name} ${second}`,
    );
  };
}
