/** What to try with a pair. */
import { formatEndpoint } from "../../../src/runtime/endpoint.ts";
import { labCommand } from "../lab-error.ts";
import { defaultOptions } from "../options.ts";
import { type LabPlan, pairHosts } from "../plan.ts";
import { ports } from "../traffic/protocol.ts";
import { floatingAddresses } from "./configuration.ts";

export function pairAdvice(plan: LabPlan): readonly string[] {
  const { name } = plan.options;
  const [first, second] = pairHosts;
  const addresses = floatingAddresses(plan);
  const curl = `curl --noproxy '*' -sSN ${formatEndpoint(addresses[0] ?? "", ports.http)}`;
  const hasBaton = plan.services.some(({ kind }) => kind === "floating-agent");
  const step = (verb: string, rest: string, effect: string): readonly string[] => [
    `  # ${effect}`,
    `  ${labCommand} ${verb}${name === defaultOptions.name ? "" : ` --name ${name}`} ${rest}`.trimEnd(),
  ];
  const withBaton = [
    ...step("exec", `${first} -- baton floating`, "the holder, the peer, and the connections that are left"),
    ...step("exec", `${first} -- baton floating wait`, "returns when you end the download"),
  ];
  return [
    "",
    `${first} holds ${addresses.join(" and ")}, and ${second} is its backup. Try this:`,
    "",
    ...step("exec", `client1 -- ${curl}/lines`, `in a second terminal: an endless download from ${first}`),
    ...step(
      "stop",
      `keepalived-${first}`,
      `${second} takes over, and the download ${hasBaton ? "continues" : "stalls"}`,
    ),
    ...step("exec", `client1 -- ${curl}/whoami`, `new connections reach ${second}`),
    ...(hasBaton ? withBaton : []),
    ...step("reboot", first, `keepalived starts again, and ${first} takes the address back`),
    ...step("down", "", "removes the lab"),
  ];
}
