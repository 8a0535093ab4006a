/** Why baton lets go of connections: where their packets were lost, and the remedy. */
import { counted } from "../../core/api/units.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Trouble } from "../peer-paths.ts";

type LossDetails = {
  readonly peer?: IpAddress;
  readonly port?: number;
};

const table = {
  "server-hung": ({ port }) => ({
    found: `their data reached this host, but the server at port ${port} read nothing from any client`,
    next: "restart that server before this host takes the address again",
  }),
  "replies-lost": () => ({
    found: "this host's replies reached the clients neither directly nor through the holder",
    next: "let this host's firewall, the switch and the router pass packets from the address while another host holds it",
  }),
  "holder-let-go": () => ({
    found: "the packets that the holder handed on did not reach this host's server",
    next: "run  baton floating  at the holder, which says where they were lost",
  }),
  "own-firewall": ({ peer }) => ({
    found: `this host's firewall dropped the packets that it handed on to ${peer}`,
    next: "let this host's firewall send untracked packets:  ct state untracked accept",
  }),
  network: ({ peer }) => ({
    found: `their packets were lost between this host and ${peer}, or that host's firewall dropped its answers`,
    next: `let the firewall of ${peer} send untracked packets; if the network checks source addresses, use --channel vxlan`,
  }),
  "peer-filter": ({ peer }) => ({
    found: `their packets reached ${peer}, whose firewall or reverse-path filter dropped them`,
    next: `let ${peer} accept clients' packets for the address on its interface towards this host`,
  }),
  "peer-dead": ({ peer }) => ({
    found: `${peer}, which had them, stopped answering`,
    next: `check ${peer} and its link; run  baton floating wait  there before you shut it down`,
  }),
} satisfies Record<string, (details: LossDetails) => Trouble>;

export type LossCause = keyof typeof table;
export const lossCauses = Object.keys(table) as LossCause[];

export type Loss = LossDetails & {
  readonly address: IpAddress;
  readonly cause: LossCause;
  /** Connections and UDP flows. */
  readonly count: number;
};

export function describeLoss(loss: Loss): Trouble {
  const { found, next } = table[loss.cause](loss);
  return { found: `baton gave up ${counted(loss.count, "connection")} of ${loss.address}: ${found}`, next };
}

export function describeStallWarning(doubt: Loss): Trouble {
  const { found, next } = table[doubt.cause](doubt);
  return {
    found: `connections of ${doubt.address} stalled, and baton kept them because the drain is planned: ${found}`,
    next: `to reset all connections of the address, run  baton floating wait ${doubt.address} --deadline 1s --on-deadline cut  here; ${next}`,
  };
}
