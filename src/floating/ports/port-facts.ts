/** Reads what the agent needs to know about the ports of a drain. */
import { intervalsOf } from "../../core/flow/port-range.ts";
import { searchDatabases } from "../../host/databases/search.ts";
import type { AddressList } from "../address-list.ts";
import { databaseWarnings } from "../databases.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { surveyPeers } from "../survey.ts";
import type { PortFacts } from "./drain-ports.ts";
import { readReplies } from "./offers.ts";
import type { PortUse } from "./port-list.ts";
import { readOutgoingPorts, readPortUses } from "./port-uses.ts";
import { readProposals } from "./proposals.ts";

export function portFactsOf(kernelReader: FloatingKernelReader, list: AddressList, agentFile: string): PortFacts {
  return {
    proposals: () => readProposals(agentFile),
    uses() {
      const usesOf = readPortUses(kernelReader, { infers: true });
      const search = searchDatabases(kernelReader);
      return (address) => [
        ...usesOf(address),
        ...databaseWarnings(search, [{ address, peers: [] }]).map(
          ({ server, port }): PortUse => ({ port: `tcp/${port}`, program: server, isSafe: false, reason: "database" }),
        ),
      ];
    },
    outgoingSpan: () => intervalsOf([readOutgoingPorts().range], "tcp").reduce((_, { from, to }) => to - from, 0),
    agreed(offers) {
      const views = surveyPeers(kernelReader, list.served);
      return offers.filter((offer) => readReplies(kernelReader, offer, views.get(offer.address)).isAgreed);
    },
  };
}
