/** What to try in a lab without gateways. */
import { formatEndpoint } from "../../../src/runtime/endpoint.ts";
import { firstPublicAddresses } from "../addresses.ts";
import { labCommand } from "../lab-error.ts";
import { defaultOptions } from "../options.ts";
import type { LabPlan } from "../plan.ts";
import { ports } from "../traffic/protocol.ts";
import { labAddresses } from "./addresses.ts";

/** The address to which clients connect. OVN translates a floating IP to the one that baton moves. */
export function reachedAt(plan: LabPlan): string {
  return plan.options.edge === "ovn" ? firstPublicAddresses[0].ipv4 : (labAddresses(plan)[0]?.address ?? "");
}

export function foreignAdvice(plan: LabPlan): readonly string[] {
  const { name } = plan.options;
  const named = name === defaultOptions.name ? "" : ` --name ${name}`;
  const address = labAddresses(plan)[0]?.address;
  return [
    "",
    `vm-a has ${address}, and clients reach it at ${formatEndpoint(reachedAt(plan), ports.http)}. Try this:`,
    "",
    `  ${labCommand} exec${named} client1 -- baton rehearse ${reachedAt(plan)}`,
    "  # in a second terminal:",
    `  eval "$(npm run -s lab -- env${named})"`,
    `  bin/baton remap ${address} --to vm-b`,
  ];
}
