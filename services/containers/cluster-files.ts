/** Creates the authority of a cluster in containers, and the files that each of its volumes begins with. */
import { randomBytes } from "node:crypto";
import { basename } from "node:path";
import { stringify } from "yaml";
import { Enrolment } from "../../src/coordinator/authority/enrolment.ts";
import { administratorFile, type ClusterPlan, configFile, machinesOf, natsAccess } from "../../src/sdk/testing/plan.ts";
import { endpointsOf, files, natsServerConfiguration, serviceConfiguration } from "./configurations.ts";

export interface VolumeContent {
  readonly volume: string;
  /** Agents and gateways run as root, the other services as the user baton. */
  readonly isForRoot: boolean;
  /** Texts by file name. */
  readonly files: Readonly<Record<string, string>>;
}

const passwordBytes = 24;

/** The last volume is the shared one, and its last file is the list of NATS users. */
export async function clusterFiles(plan: ClusterPlan, nowMs: number): Promise<readonly VolumeContent[]> {
  const cluster = `baton-${nowMs.toString(36)}`;
  const coordinators = endpointsOf(plan, "coordinator");
  const enrolment = await Enrolment.begin({ cluster, plainAccepted: false, coordinators, nowMs });
  const administrator = await enrolment.enrol({ role: "administer", name: "administrator" });
  const identities = new Map<string, string>();
  for (const { name, service: role, address } of plan.machines) {
    const places = role === "coordinator" || role === "tracker" ? [address, name] : [];
    if (role !== "nats") identities.set(name, JSON.stringify(await enrolment.enrol({ role, name }, places)));
  }
  const authority = {
    [files.authority]: JSON.stringify(enrolment.keys),
    [`${files.authority}.records`]: JSON.stringify(enrolment.records),
    [administratorFile]: JSON.stringify(administrator),
  };
  const routePassword = randomBytes(passwordBytes).toString("hex");
  const own = plan.machines.map((machine): VolumeContent => {
    const { name, service } = machine;
    if (service === "nats")
      return content(name, false, { [files.natsConfig]: natsServerConfiguration(plan, machine, routePassword) });
    return content(name, service === "agent" || service === "gateway", {
      [configFile]: stringify(serviceConfiguration(plan, service, machine)),
      [files.identity]: identities.get(name) ?? "",
      ...(service === "coordinator" && authority),
    });
  });
  const natsAddresses = machinesOf(plan, "nats").map(({ address }) => address);
  const { certificate, key } = await enrolment.natsServer([...natsAddresses, ...plan.spec.natsNames]);
  const shared = content(natsAccess.volume, false, {
    [files.natsTls.certificateFile]: certificate,
    [files.natsTls.keyFile]: key,
    [files.natsTls.authorityFile]: enrolment.keys.certificate,
    [files.natsUsers]: enrolment.natsConfiguration(files.natsTls),
  });
  return [...own, shared];
}

function content(volume: string, isForRoot: boolean, byPath: Readonly<Record<string, string>>): VolumeContent {
  const entries = Object.entries(byPath).map(([path, text]) => [basename(path), text]);
  return { volume, isForRoot, files: Object.fromEntries(entries) };
}
