/** Makes a lab secure: an authority of its own, and an identity for every service. */
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { writeSecretFile } from "../../src/cluster/authority/identity.ts";
import type { Role } from "../../src/cluster/authority/role.ts";
import { Enrolment } from "../../src/coordinator/authority/enrolment.ts";
import { coordinatorEndpoints, natsAccessOf, outsideEndpoints, subscriberName } from "./config-files.ts";
import type { OpenLab } from "./directory.ts";
import { fabricAddress, hostNamed, hostsOf, type ServiceKind } from "./plan.ts";

const roleOf: Readonly<Partial<Record<ServiceKind, Role>>> = {
  agent: "agent",
  gateway: "gateway",
  tracker: "tracker",
  coordinator: "coordinator",
};

/** Writes the files that the services' configurations name. */
export async function secureLab({ plan, directory }: OpenLab, nowMs: number): Promise<void> {
  const coordinators = coordinatorEndpoints(plan);
  const cluster = plan.options.name;
  const enrolment = await Enrolment.begin({ cluster, plainAccepted: false, coordinators, nowMs });
  for (const { name, kind, host } of plan.services) {
    const role = roleOf[kind];
    if (role === undefined) continue;
    const server = role === "coordinator" || role === "tracker" ? hostNamed(plan, host) : undefined;
    const identity = await enrolment.enrol({ role, name: host }, server === undefined ? [] : [fabricAddress(server)]);
    writeSecretFile(directory.identity(name), JSON.stringify(identity));
  }
  const subscriber = await enrolment.enrol({ role: "view", name: subscriberName });
  const outside = { ...subscriber, coordinators: outsideEndpoints(plan, directory) };
  // Clients save no servers beside a read-only identity. Those of the fabric are unreachable from outside.
  writeFileSync(directory.identity(subscriberName), JSON.stringify(outside), { mode: 0o400 });
  const access = natsAccessOf(directory);
  const { certificate, key } = await enrolment.natsServer([...hostsOf(plan, "nats").map(fabricAddress), "127.0.0.1"]);
  mkdirSync(dirname(access.file), { recursive: true });
  writeFileSync(access.tls.certificateFile, certificate);
  writeSecretFile(access.tls.keyFile, key);
  writeFileSync(access.file, enrolment.natsConfiguration(access.tls));
  for (const { name } of hostsOf(plan, "coordinator")) {
    writeSecretFile(directory.authority(name), JSON.stringify(enrolment.keys));
    writeSecretFile(`${directory.authority(name)}.records`, JSON.stringify(enrolment.records));
  }
}
