/** A NATS server of a secure cluster for a single test, with one member of every role that has a key. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, type NatsConnection } from "nats";
import { Identity, writeSecretFile } from "../../src/cluster/authority/identity.ts";
import type { NatsTls } from "../../src/cluster/authority/nats-configuration.ts";
import type { NatsUser } from "../../src/cluster/authority/nats-permissions.ts";
import { nodeRoles, type Role, userRoles } from "../../src/cluster/authority/role.ts";
import { connectBus, type NatsBus } from "../../src/cluster/bus/nats.ts";
import { credentialsOf } from "../../src/cluster/bus/nats-credentials.ts";
import { Enrolment } from "../../src/coordinator/authority/enrolment.ts";
import { AccessRecords } from "../../src/coordinator/authority/records.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { startNatsServer, type TestNatsServer } from "./nats-server.ts";

/** A gateway has no key for NATS. */
export const natsRoles: readonly Role[] = [...nodeRoles, ...userRoles].filter((role) => role !== "gateway");

export function nameOf(role: Role): string {
  return role === "agent" ? "vm-a" : `the-${role}`;
}

export interface SecureNats extends AsyncDisposable {
  readonly server: TestNatsServer;
  readonly enrolment: Enrolment;
  readonly directory: string;
  readonly tls: NatsTls;
  readonly users: readonly NatsUser[];
  /** The same connection at every call. */
  connection(role: Role): Promise<NatsConnection>;
  identityFile(role: Role): string;
  /** The caller disposes of it. */
  bus(role: Role, log?: Logger): NatsBus;
}

/** `configurationOf`: replaces the configuration that a new cluster gets. */
export async function startSecureNats(
  configurationOf?: (users: readonly NatsUser[], tls: NatsTls) => string,
  program?: string,
): Promise<SecureNats> {
  const directory = mkdtempSync(join(tmpdir(), "baton-access-"));
  const tls: NatsTls = { certificateFile: join(directory, "nats.pem"), keyFile: join(directory, "nats.key") };
  const nowMs = Date.now();
  const enrolment = await Enrolment.begin({
    cluster: "test",
    plainAccepted: false,
    coordinators: ["127.0.0.1:1"],
    nowMs,
  });
  const identities = new Map<Role, Identity>();
  for (const role of natsRoles) identities.set(role, new Identity(await enrolment.enrol({ role, name: nameOf(role) })));
  const { certificate, key } = await enrolment.natsServer(["127.0.0.1"]);
  writeFileSync(tls.certificateFile, certificate);
  writeFileSync(tls.keyFile, key);
  const records = new AccessRecords();
  for (const [id, text] of Object.entries(enrolment.records)) records.add(id, text);
  const users = records.natsUsers(nowMs);
  const configuration = configurationOf?.(users, tls) ?? enrolment.natsConfiguration(tls);
  const server = await startNatsServer("127.0.0.1", configuration, undefined, program);
  const { servers } = server;
  const connections = new Map<Role, Promise<NatsConnection>>();
  return {
    ...{ server, enrolment, directory, tls, users },
    connection: (role) => {
      const connection = connections.get(role) ?? connect({ servers, ...credentialsOf(identities.get(role)) });
      connections.set(role, connection);
      return connection;
    },
    identityFile: (role) => {
      const file = join(directory, `${role}.json`);
      writeSecretFile(file, JSON.stringify(identities.get(role)?.content));
      return file;
    },
    bus: (role, log) => connectBus({ servers, name: role, identity: identities.get(role), ...(log && { log }) }),
    [Symbol.asyncDispose]: async () => {
      for (const connection of connections.values()) await (await connection).close();
      await server[Symbol.asyncDispose]();
      rmSync(directory, { recursive: true });
    },
  };
}
