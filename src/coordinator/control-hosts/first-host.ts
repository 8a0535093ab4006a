/** Converts the cluster's first host into a control host that follows a plan. Runs when a second control host is invited. */

import { greetingOf } from "../../cluster/bus/nats-greeting.ts";
import { natsProgram, natsUpgradeAdvice } from "../../cluster/bus/nats-program.ts";
import { keepsCopiesEqual, replicationVersionMin } from "../../cluster/bus/nats-version.ts";
import { hostNameOf } from "../../core/api/control-host.ts";
import { accept, type Failure, type Result, refuse } from "../../core/api/result.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";
import { formatEndpoint } from "../../runtime/endpoint.ts";
import { type HostKeys, publicPartOf } from "./host-keys.ts";
import type { LocalServer } from "./local-server.ts";
import { clientPortIn, unmanageable } from "./nats-conf.ts";
import type { HostDescription } from "./plan.ts";

/** What the coordinator knows of its host. */
export interface OwnServices {
  /** IP address. */
  readonly address: string;
  readonly coordinator: { readonly name: string; readonly endpoint: string; readonly gossip: string };
  readonly tracker: { readonly name: string; readonly endpoint: string; readonly gossip: string } | undefined;
  /** Id of the NATS server that the coordinator is connected to. */
  readonly serverId: string | undefined;
  readonly plainAccepted: boolean;
}

/** Returns the endpoint of the server, if the coordinator can manage it and it can keep one of several copies. */
export async function checkFirstHost(
  own: OwnServices,
  server: LocalServer,
  signal: AbortSignal,
): Promise<Result<string>> {
  if (own.plainAccepted)
    return notYet("this cluster accepts members without a certificate: run  baton nodes require-certificates  first");
  const text = readDurableFile(server.file);
  const fault = text === undefined ? "it does not exist" : unmanageable(text);
  if (text === undefined || fault !== undefined || !server.usesFile())
    return notYet(
      `baton can only manage a nats-server that runs with ${server.file}, and ${fault ?? "the one of this host does not"}: see docs/setup/high-availability.md`,
    );
  const endpoint = formatEndpoint(own.address, clientPortIn(text));
  const greeting = await greetingOf(endpoint, signal);
  if (greeting === undefined)
    return notYet(`no NATS server answers at ${endpoint}: let the one of this host listen there`);
  if (greeting.cluster !== undefined)
    return notYet(
      `the NATS server of this host is in the cluster ${greeting.cluster}: see docs/setup/high-availability.md`,
    );
  if (greeting.server_id !== own.serverId) return notOnStoreHost;
  return keepsCopiesEqual(greeting.version) ? accept(endpoint) : notYet(tooOld(greeting.version));
}

export const notOnStoreHost: Failure = notYet("run this command on the host whose NATS server has the store");

function tooOld(version: string): string {
  const best = natsProgram();
  const restart = "restart nats-server (systemctl restart baton-nats)";
  const next =
    best && keepsCopiesEqual(best.version)
      ? `${restart}, so that ${best.path} runs`
      : `${natsUpgradeAdvice}. Then ${restart}`;
  return `this host runs nats-server ${version}, and several copies need ${replicationVersionMin} or newer: ${next}`;
}

export function describeFirstHost(
  { address, coordinator, tracker }: OwnServices,
  nats: string,
  keys: HostKeys,
): HostDescription {
  return {
    name: hostNameOf(coordinator.name),
    address,
    coordinator: coordinator.name,
    ...(tracker && { tracker: tracker.name }),
    endpoints: {
      coordinator: coordinator.endpoint,
      ...(tracker && { tracker: tracker.endpoint }),
      nats,
      seeds: [coordinator.gossip, ...(tracker ? [tracker.gossip] : [])],
    },
    ...publicPartOf(keys),
  };
}

function notYet(message: string): Failure {
  return refuse("WRONG_PHASE", message);
}
