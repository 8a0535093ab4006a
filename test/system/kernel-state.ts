/** Everything that baton changes in a host's kernel, as text that can be compared. */
import { poolKinds } from "../../src/host/dataplane/nft/names.ts";
import { clientAddress, type LabFixture } from "./lab-fixture.ts";

export interface KernelState {
  readonly nftables: string;
  readonly rules: string;
  readonly routes: string;
  readonly links: string;
  readonly sysctls: string;
}

/** Sysctls that change by themselves. */
const volatileSysctls = /nf_conntrack_count|\/stable_secret|\/fib_notify_on_flag_change|tcp_fastopen_key/;

export async function kernelState(fixture: LabFixture, host: string): Promise<KernelState> {
  const sh = (script: string) => fixture.exec(host, "sh", "-c", script);
  return {
    nftables: inNameOrder(withoutCounts(withoutNumbers(await sh("nft -s list ruleset")))),
    rules: await sh("ip rule; ip -6 rule"),
    routes: sorted(await sh("ip route show table all; ip -6 route show table all")),
    links: await sh("ip -o -d link show"),
    sysctls: (await sh("grep -rs . /proc/sys/net || true"))
      .split("\n")
      .filter((line) => !volatileSysctls.test(line))
      .sort()
      .join("\n"),
  };
}

/** Removes the values that change with every remap: counters, timeouts, and the fence in a table's comment. */
function withoutCounts(ruleset: string): string {
  return ruleset
    .replaceAll(/comment "[^"]*"/g, 'comment "…"')
    .replaceAll(/packets \d+ bytes \d+/g, "")
    .replaceAll(/ ?expires \S+/g, "");
}

/** An address that returns to a host gets a new pool and a new group. */
export function withoutNumbers(ruleset: string): string {
  return ruleset.replaceAll(/_([pg])\d+(?![a-z\d])/g, "_$1");
}

/** nft lists the chains and sets of a table in the order of their creation, which has no effect on packets. */
export function inNameOrder(ruleset: string): string {
  return ruleset.replaceAll(/^\t(?:chain|set|map|counter) .*?(?=\n\})/gms, (objects) =>
    objects.split("\n\n").sort().join("\n\n"),
  );
}

function sorted(text: string): string {
  return text
    .split("\n")
    .map((line) => line.replace(/expires \S+/, "").trimEnd())
    .sort()
    .join("\n");
}

interface ListedSet {
  readonly family: string;
  readonly name: string;
  readonly flags?: readonly string[];
  readonly elem?: readonly {
    readonly concat?: readonly (string | number)[];
    readonly elem?: { readonly counter?: { readonly packets: number; readonly bytes: number } };
  }[];
}

async function listSets(fixture: LabFixture, host: string, ...what: string[]): Promise<ListedSet[]> {
  const listed = JSON.parse(await fixture.exec(host, "nft", "-j", "list", ...what)) as {
    nftables: { set?: ListedSet }[];
  };
  return listed.nftables.flatMap(({ set }) => set ?? []);
}

const kindsWithEntries = Object.values(poolKinds).flatMap(({ sets }) =>
  sets.flatMap(({ name, key }) => (key.length > 0 ? name : [])),
);

/** Number of entries in each set of baton's table, by the set's name. It leaves out the sets that only list addresses or links. */
export async function setEntries(fixture: LabFixture, host: string): Promise<Map<string, number>> {
  const hasEntries = ({ name, flags = [] }: ListedSet): boolean =>
    flags.includes("timeout") || kindsWithEntries.includes(name.replace(/_p\d+$/, ""));
  const sets = await listSets(fixture, host, "table", "inet", "baton");
  return new Map(sets.filter(hasEntries).map((set) => [set.name, set.elem?.length ?? 0]));
}

/** The sum of the counters of this kind, of all links, in the tables of these families. The fast path counts in `netdev`. */
export async function counted(
  fixture: LabFixture,
  host: string,
  kind: string,
  families: readonly string[] = ["inet", "netdev"],
): Promise<{ packets: number; bytes: number }> {
  const counters = (await listSets(fixture, host, "sets"))
    .filter(({ family, name }) => families.includes(family) && name.startsWith(`${kind}_packets_p`))
    .flatMap(({ elem = [] }) => elem.flatMap((one) => one.elem?.counter ?? []));
  if (counters.length === 0) throw new Error(`no counter ${kind} at ${host}`);
  return counters.reduce((sum, { packets, bytes }) => ({ packets: sum.packets + packets, bytes: sum.bytes + bytes }));
}

/**
 * Removes the client's flows with these ports from the target's sets of followed flows, as if the trackers had not named
 * them. The fast path has a set of its own. Returns the name of the sets.
 */
export async function forgetFollowed(
  fixture: LabFixture,
  host: string,
  { fromPort, count, port }: { readonly fromPort: number; readonly count: number; readonly port: number },
): Promise<string> {
  const sets = await listSets(fixture, host, "table", "inet", "baton");
  const { name: set = "", elem = [] } = sets.find(({ name }) => name.startsWith("follow_")) ?? {};
  const own = elem[0]?.concat?.[0];
  const tuples = Array.from(
    { length: count },
    (_, index) => `${own} . ${clientAddress} . ${fromPort + index} . ${port}`,
  );
  for (const table of flowTables)
    await fixture.exec(host, "nft", `delete element ${table} ${set} { ${tuples.join(", ")} }`);
  return set;
}

export async function trackedConnections(fixture: LabFixture, host: string): Promise<number> {
  return Number(await fixture.exec(host, "cat", "/proc/sys/net/netfilter/nf_conntrack_count"));
}

/** The tables with sets of flows. The soak runs the tests without the fast path, too. */
export const flowTables = ["inet baton", ...(process.env["BATON_FAST_PATH"] === "false" ? [] : ["netdev baton"])];
