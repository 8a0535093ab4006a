/** The cluster of a program that names no servers: the one that the command line would use. */
import { findEndpoints, findIdentityFile, findNats, type NatsRoute } from "../../runtime/discovery.ts";
import { Identity } from "../authority/identity.ts";
import { knownEndpoints } from "./known-endpoints.ts";

const next = "set BATON_IDENTITY, run the program as root on a control host, or set";

/** Throws if none is known. */
export function foundCoordinators(env: NodeJS.ProcessEnv, identityFile: string | undefined): readonly string[] {
  const endpoints = findEndpoints(env, coordinatorsIn(identityFile));
  if (endpoints.length === 0) throw new Error(`no coordinator is known: ${next} BATON_ENDPOINT`);
  return endpoints;
}

/** Rejects if no server is known. `identityFile`: the program's own choice, which replaces any other identity. */
export async function foundNats(env: NodeJS.ProcessEnv, identityFile: string | undefined): Promise<NatsRoute> {
  const person = identityFile ?? findIdentityFile(env);
  const route = await findNats(env, { endpoints: findEndpoints(env, coordinatorsIn(person)), person });
  if (identityFile !== undefined) return { servers: route?.servers ?? [], identity: identityFile };
  if (route === undefined) throw new Error(`no NATS server is known: ${next} BATON_NATS_SERVERS`);
  return route;
}

function coordinatorsIn(identityFile: string | undefined): readonly string[] {
  return identityFile === undefined ? [] : knownEndpoints(Identity.read(identityFile)).all("coordinators");
}
