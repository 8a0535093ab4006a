/** Runs the simulated provider on the router, and a proxy for it on the loopback address of each coordinator's host. */
import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { siblingModule } from "../../../src/runtime/installation.ts";
import { firstPublicAddresses, lanNumbers } from "../addresses.ts";
import { hostsOf, type LabPlan } from "../plan.ts";
import type { ProgramKind } from "../program-kind.ts";
import type { CloudPlan } from "../provider/cloud.ts";
import { askReadiness } from "../readiness.ts";

export const providerPort = 7480;
export const providerUrl = `http://127.0.0.1:${providerPort}`;
const program = fileURLToPath(siblingModule("../provider/main", import.meta.url));

/** Variables with which the providers' tools reach the simulated one, and look nowhere else for credentials. */
export const providerEnvironment: Readonly<Record<string, string>> = {
  AWS_ENDPOINT_URL: providerUrl,
  AWS_ACCESS_KEY_ID: "lab",
  AWS_SECRET_ACCESS_KEY: "lab",
  AWS_DEFAULT_REGION: "eu-central-1",
  AWS_EC2_METADATA_DISABLED: "true",
  AWS_CONFIG_FILE: "/dev/null",
  AWS_SHARED_CREDENTIALS_FILE: "/dev/null",
  HCLOUD_ENDPOINT: `${providerUrl}/v1`,
  HCLOUD_TOKEN: "0".repeat(64),
  NO_PROXY: "127.0.0.1",
  no_proxy: "127.0.0.1",
};

const readiness: ProgramKind["readiness"] = ({ namespace }) =>
  askReadiness(namespace, { port: providerPort, path: "/lab" });

export const provider: ProgramKind = {
  configure: ({ plan, directory }, { name }) => writeFileSync(directory.config(name), JSON.stringify(cloudPlan(plan))),
  command: ({ directory }, { name }) => [
    process.execPath,
    program,
    String(providerPort),
    directory.socket("provider"),
    directory.config(name),
  ],
  readiness,
};

export const providerDoor: ProgramKind = {
  configure: () => undefined,
  command: ({ directory }) => [process.execPath, program, String(providerPort), directory.socket("provider")],
  readiness,
};

function cloudPlan(plan: LabPlan): CloudPlan {
  const machines = hostsOf(plan, "instance").flatMap(({ name, cables }) => {
    const [inner, uplink] = cables.map(({ port, linkAddress, numbers }) => ({
      port,
      linkAddress,
      addresses: numbers.map(({ ipv4 }) => ipv4),
    }));
    return inner === undefined ? [] : { name, ...inner, ...(uplink && { uplink }) };
  });
  const addresses = [
    { ip: firstPublicAddresses[0].ipv4, kind: "elastic" },
    { ip: firstPublicAddresses[1].ipv4, kind: "floating" },
    { ip: lanNumbers[0].ipv4, kind: "secondary" },
  ] as const;
  return { fabricNamespace: plan.fabricNamespace, machines, addresses };
}
