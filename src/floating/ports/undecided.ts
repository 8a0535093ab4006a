/** Finds the servers whose ports the configuration neither keeps nor leaves out on the operator's word. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { PortRange } from "../../core/flow/port-range.ts";
import { type HostListener, listListeners, sorterOf } from "../../host/connections/listeners.ts";
import { searchDatabases } from "../../host/databases/search.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { databaseWarnings } from "../databases.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Trouble } from "../peer-paths.ts";
import { type Choice, findChanges, isChosenByBaton, listsOf, withoutDeclined } from "./changes.ts";
import { findClientPorts } from "./client-ports.ts";
import { covers, keptPorts, type PortUse } from "./port-list.ts";
import { rangeOf, readPortUses } from "./port-uses.ts";
import { readProposals } from "./proposals.ts";

export interface Undecided extends PortUse {
  readonly entry: FloatingAddress;
  readonly listeners: readonly HostListener[];
  /** Somebody has configured the port for a server. */
  readonly isConfigured: boolean;
  readonly isDatabase: boolean;
}

/** A drain keeps the safe ones among them, if the peers agree. */
export function findUndecided(kernelReader: FloatingKernelReader, choices: readonly Choice[]): Undecided[] {
  if (!choices.some(isChosenByBaton)) return [];
  const usesOf = readPortUses(kernelReader);
  const sort = sorterOf(listListeners(kernelReader));
  const search = searchDatabases(kernelReader);
  return choices.flatMap((choice) => {
    const { entry } = choice;
    const { address } = entry;
    const uses = usesOf(address);
    const changed = findChanges(choice, uses).map(({ port }) => port);
    const { configured, needingClients } = sort({ address, isPublic: true });
    const databases = databaseWarnings(search, [{ address, peers: [] }]).map(({ port }) => `tcp/${port}`);
    return withoutDeclined(choice, uses)
      .filter(({ port }) => changed.includes(port) || !covers(keptPorts(entry), port))
      .map((use) => ({
        ...use,
        entry,
        listeners: [...configured, ...needingClients].filter((each) => rangeOf(each) === use.port),
        isConfigured: configured.some((each) => rangeOf(each) === use.port),
        isDatabase: databases.includes(use.port),
      }));
  });
}

/** Names the undecided ports with clients, at the addresses that this host holds. */
export function findPortRisks(
  kernelReader: FloatingKernelReader,
  entries: readonly FloatingAddress[],
  agentFile: string,
): Trouble[] {
  const proposals = readProposals(agentFile);
  const held = entries.filter(({ address }) => kernelReader.holds(address));
  const undecided = findUndecided(
    kernelReader,
    held.map((entry) => ({ entry, proposal: proposals.get(entry.address) })),
  );
  const byAddress = Map.groupBy(undecided, ({ entry }) => entry.address);
  const used = findClientPorts(
    kernelReader,
    new Map(Array.from(byAddress, ([address, some]) => [address, some.flatMap(({ listeners }) => listeners)])),
  );
  const hasClients = (address: IpAddress, port: PortRange): boolean =>
    used.get(address)?.some((each) => each === port) === true;
  return undecided.flatMap((one) => {
    if (hasClients(one.entry.address, one.port)) return riskOf(one, "has clients");
    // Without connection tracking, the kernel keeps no trace of a UDP client.
    return one.isConfigured && !one.isSafe && one.port.startsWith("udp") ? riskOf(one, "may have clients") : [];
  });
}

function riskOf({ entry, port, program, isSafe, isDatabase }: Undecided, clients: string): Trouble {
  const found = `${program} ${clients} at ${port} of ${entry.address}`;
  const init = "repeat  baton floating init  on each host";
  if (isSafe)
    return {
      found: `${found}, which the configuration lacks: a drain keeps them only if the peers' agents agree`,
      next: init,
    };
  const except = `--except ${[...listsOf(entry).except, port].join(",")}`;
  return {
    found: `${found}, and a drain would break their connections`,
    next: isDatabase
      ? `${init}, with  ${except}  to confirm that a database's clients reconnect`
      : `${init}, with  --include ${port}  if both hosts may serve the port at once, or else with  ${except}`,
  };
}
