/** Connects a command to the cluster's events, or explains why it can't. */
import { NatsError } from "nats";
import { connectFault } from "../../../src/cluster/bus/nats-fault.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import { defaultEndpoints } from "../../../src/runtime/discovery.ts";
import type { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import { eventsConnector, type NatsOptions } from "../event-access.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { adoptOwnIdentity, endpointTexts, hasOnlyFloating, type Shell } from "../shell.ts";

const nameServers = "name the cluster's NATS servers with --nats or BATON_NATS_SERVERS";

export async function connectEvents(shell: Shell, options: NatsOptions, command: string): Promise<BatonEvents> {
  const own = await adoptOwnIdentity(shell.env);
  const named = endpointTexts(shell, options);
  const connector = await eventsConnector(shell, options, named.length > 0 ? named : defaultEndpoints(own), command);
  if (connector === undefined && (await hasOnlyFloating(shell, options)))
    throw new CommandFailed(
      exitCodes.refused,
      "connection events need a cluster, and this host has none",
      "create one with  baton init --agent",
    );
  if (connector === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "no NATS server is known",
      `run the command as root on a control host, set BATON_IDENTITY, or ${nameServers}`,
    );
  try {
    return await abortable(connector(), shell.signal);
  } catch (error) {
    if (!(error instanceof NatsError)) throw error;
    const next = `check that NATS runs and accepts your identity, or ${nameServers}`;
    throw new CommandFailed(exitCodes.unreachable, `could not connect to NATS: ${connectFault(error)}`, next);
  }
}
