/** Connects the console to the cluster as the person who runs it. */

import type { Identity } from "../../../src/cluster/authority/identity.ts";
import { ownIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import type { Board } from "../../console/board.ts";
import type { Connection } from "../../console/cluster/connection.ts";
import { clusterSource } from "../../console/cluster/source.ts";
import type { Source } from "../../console/source.ts";
import { addressArgument } from "../command.ts";
import { eventsConnector, type NatsOptions } from "../event-access.ts";
import { type Shell, usableEndpoints } from "../shell.ts";
import { faultOf, parsePolicy } from "./command-line.ts";

export type ClusterOptions = NatsOptions;

export async function openCluster(
  shell: Shell,
  options: ClusterOptions,
  board: Board,
  resources: DisposableStack,
): Promise<Source> {
  const { clock, signal } = shell;
  const endpoints = await usableEndpoints(shell, options);
  const isLocal = endpoints.every((endpoint) => endpoint.startsWith("unix:"));
  const person = isLocal ? undefined : ownIdentity();
  const client = resources.use(new BatonClient(endpoints, { signal, ...(person?.file && { identity: person.file }) }));
  const connectEvents = await eventsConnector(shell, options, endpoints, "baton console");
  const connection: Connection = {
    client,
    clock,
    endpoints: () => currentEndpoints(endpoints, person),
    connectEvents,
    parsePolicy,
    faultOf,
  };
  return clusterSource({ ...connection, parseAddress: addressArgument }, board, person?.subject);
}

/** The client saves the coordinators that it learns beside the person's identity. */
function currentEndpoints(first: readonly string[], person: Identity | undefined): readonly string[] {
  const known = person && knownEndpoints(person);
  known?.reload();
  return [...new Set([...first, ...(known?.all("coordinators") ?? [])])];
}
