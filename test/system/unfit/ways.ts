/** The columns of the table: each way in which an address moves. */
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import { untilWatching } from "../operated-lab.ts";
import { ClusterSite } from "./cluster-site.ts";
import { PairSite } from "./pair-site.ts";
import type { Outcome, Service, Site, SiteKind } from "./site.ts";

export interface Way {
  readonly site: SiteKind;
  /** baton has a fit host to choose, or a reason to leave the address where it is. So clients must be served. */
  readonly protects?: true;
  /** baton chooses the target. */
  readonly chooses?: true;
  /** The address never moves to a target without a server, so only the rows with `bindsLate` apply. */
  readonly needsServer?: true;
  /** Returns what the commands have said, once the move has ended. */
  move(site: Site, service: Service): Promise<Outcome>;
}

type Move<Kind extends Site> = (site: Kind, service: Service) => Promise<Outcome>;

function inCluster(kind: Exclude<SiteKind, "pair">, move: Move<ClusterSite>, more: Partial<Way> = {}): Way {
  const wrongSite = () => Promise.reject(new TypeError("this way needs a cluster"));
  return {
    site: kind,
    ...more,
    move: (site, service) => (site instanceof ClusterSite ? move(site, service) : wrongSite()),
  };
}

function inPair(move: Move<PairSite>): Way {
  const wrongSite = () => Promise.reject(new TypeError("this way needs a pair"));
  return {
    site: "pair",
    protects: true,
    move: (site, service) => (site instanceof PairSite ? move(site, service) : wrongSite()),
  };
}

const untilCompleted = ["--yes", "--linger", "200ms", "--wait", "completed"];
const choosing = { protects: true, chooses: true } as const;

const remap: Move<ClusterSite> = (site) => site.baton("remap", site.address, "--to", site.target, ...untilCompleted);

const checkedRemap: Move<ClusterSite> = (site, { port }) =>
  site.baton(
    "remap",
    site.address,
    "--to",
    site.target,
    "--check",
    `tcp:${port}`,
    "--on-failure",
    "return",
    ...untilCompleted,
  );

const shutDown: Move<ClusterSite> = (site) =>
  site.run(
    site.source,
    join(repositoryRoot, "bin/baton"),
    "drain-at-shutdown",
    "30s",
    "--now",
    "--directory",
    site.directory,
  );

/** The command that names the standbys is the only one that an operator sees. */
async function failOver(site: ClusterSite, witness: string, ...options: readonly string[]): Promise<Outcome> {
  const { lab, address, source } = site;
  const earlier = new Set((await lab.calls.listRemaps()).map(({ id }) => id));
  const outcome = await site.baton("addresses", "set", address, ...options);
  await untilWatching(lab.fixture, witness);
  await lab.setCable(source, "down");
  const { id } = await lab.nextRemap((one) => !earlier.has(one.id) && one.phase !== "aborted");
  await lab.remapWhere(id, "drains", ({ phase }) => phase === "draining");
  return outcome;
}

const standbys = ["--standby", "vm-c,vm-b"];

export const ways = {
  "a remap on a LAN": inCluster("lan", remap),
  "a checked remap on a LAN": inCluster("lan", checkedRemap, { protects: true }),
  "an evacuation": inCluster("lan", (site) => site.baton("evacuate", site.source, ...untilCompleted), choosing),
  "an evacuation to a named target": inCluster("lan", (site) =>
    site.baton("evacuate", site.source, "--to", site.target, ...untilCompleted),
  ),
  "a shutdown": inCluster("lan", shutDown, choosing),
  "a shutdown with one target": inCluster("lan", async (site, service) => {
    for (const host of site.others) await site.lab.calls.cordonInstance(host);
    return await shutDown(site, service);
  }),
  "a failover on a LAN": inCluster("lan", (site) => failOver(site, "vm-b", ...standbys), choosing),
  "a checked failover on a LAN": inCluster(
    "lan",
    (site, { port }) => failOver(site, "vm-b", ...standbys, "--check", `tcp:${port}`),
    choosing,
  ),
  "a failover with one standby": inCluster("lan", (site) => failOver(site, site.target, "--standby", site.target)),
  "a checked failover with one standby": inCluster(
    "lan",
    (site, { port }) => failOver(site, site.target, "--standby", site.target, "--check", `tcp:${port}`),
    { needsServer: true },
  ),
  "a remap behind gateways": inCluster("gateways", remap),
  "a checked remap behind gateways": inCluster("gateways", checkedRemap, { protects: true }),
  "a failover behind gateways": inCluster("gateways", (site) => failOver(site, "gw1", ...standbys), choosing),
  "a remap with BGP": inCluster("bgp", remap),
  "a remap at AWS": inCluster("cloud", remap),
  "a floating drain": inPair((site) => site.baton("floating", "drain", "--deadline", "30s")),
} as const satisfies Record<string, Way>;

export type WayName = keyof typeof ways;
