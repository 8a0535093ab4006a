/** Generates what an operator would write and type to set up a pair with keepalived. */
import { floatingNumber, mappedAddresses, segmentNumber } from "../addresses.ts";
import { type LabPlan, pairHosts } from "../plan.ts";

const priorities = { preferred: 150, other: 100 } as const;

export function floatingAddresses({ options }: LabPlan): readonly string[] {
  return mappedAddresses(options.family, [floatingNumber]);
}

/** An ordinary configuration, which knows nothing of baton. */
export function keepalivedConfig(plan: LabPlan, host: string): string {
  const instances = floatingAddresses(plan).map((address, index) => [
    `vrrp_instance pair${index + 1} {`,
    "  interface eth0",
    `  virtual_router_id ${51 + index}`,
    `  priority ${host === pairHosts[0] ? priorities.preferred : priorities.other}`,
    "  advert_int 1",
    "  virtual_ipaddress {",
    `    ${address}/${address.includes(":") ? 64 : 24}`,
    "  }",
    "}",
  ]);
  return `${instances.flat().join("\n")}\n`;
}

/** The arguments of `baton` that set up the host, for each floating address. */
export function addCommands(plan: LabPlan, host: string): readonly (readonly string[])[] {
  const peer = segmentNumber("server", host === pairHosts[0] ? 1 : 0);
  const peers = mappedAddresses(plan.options.family, [peer]);
  return floatingAddresses(plan).map((address, index) => ["floating", "add", address, "--peer", peers[index] ?? ""]);
}
