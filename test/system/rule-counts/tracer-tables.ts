/** Starts the traces of the packets that tracer.script.ts sends. */
import { defaultPort } from "../../bench/cost/loads.ts";
import { tracerTable } from "./trace.ts";

/** Traces the test's segments with data or SYN, and its datagrams, from before all other chains. */
export function tracerTables(devices: readonly string[]): string {
  const ports = `{ ${defaultPort}, ${defaultPort + 1} }`;
  const rules = ["sport", "dport"]
    .flatMap((port) => [`tcp ${port} ${ports} tcp flags & (syn | psh) != 0`, `udp ${port} ${ports}`])
    .map((match) => `${match} meta nftrace set 1;`);
  const chain = (name: string, hook: string): string =>
    `chain ${name} { type filter hook ${hook} priority -10000; ${rules.join(" ")} };`;
  const arriving = devices.map((device) => chain(`from_${device}`, `ingress device ${device}`));
  return `table netdev ${tracerTable} { ${arriving.join(" ")} }; table inet ${tracerTable} { ${chain("sent", "output")} }`;
}
