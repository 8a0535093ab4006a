/** The parts of the soak, in the order in which they run. Pure. */

/** Runs projects of vitest, or some of their folders. */
interface Projects {
  readonly kind: "projects";
  readonly projects: readonly string[];
  /** Each ends with a slash. Without one, the whole projects run. */
  readonly folders: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/** A program whose last line is "N passed, N failed". */
interface Script {
  readonly kind: "script";
  readonly path: string;
}

export interface Part {
  readonly name: string;
  readonly about: string;
  readonly work: Projects | Script;
}

/** The tests in the folder of test/soak that has the part's name. */
function folder(name: string, about: string): Part {
  return {
    name,
    about,
    work: { kind: "projects", projects: ["soak"], folders: [`test/soak/${name}/`], environment: {} },
  };
}

const packetsAndRemaps = ["test/system/kernel/packets/", "test/system/basic/remap/", "test/system/remap/"];

export const parts: readonly Part[] = [
  {
    name: "system",
    about: "the system tests that npm test leaves out",
    work: { kind: "projects", projects: ["system-further*"], folders: [], environment: {} },
  },
  folder("simulation", "the control plane in simulated time"),
  folder("chaos", "random remaps and faults in real labs"),
  folder("remaps", "remaps with every option and channel"),
  folder("drains", "drains with affinity, shares, stalls and faults"),
  folder("networks", "edges, links, firewalls and NAT"),
  folder("floating", "floating addresses and failover"),
  folder("load", "many flows and remaps, and a full table"),
  folder("trackers", "trackers, shards and flow events"),
  folder("gossip", "members, invalid datagrams and removed rules"),
  folder("store", "backups, power cuts and control hosts"),
  folder("security", "certificates and their replacement"),
  folder("packages", "installation, upgrades and alerts"),
  folder("docs", "documented commands and the console's demo"),
  folder("debian", "the kernels and systemd of Debian, in QEMU"),
  {
    name: "containers",
    about: "baton in Docker",
    work: { kind: "projects", projects: ["containers*"], folders: [], environment: {} },
  },
  {
    name: "normal-way",
    about: "packets and remaps without the fast paths",
    work: {
      kind: "projects",
      projects: ["system*", "soak"],
      folders: [...packetsAndRemaps, "test/soak/remaps/"],
      environment: { BATON_FAST_PATH: "false" },
    },
  },
  {
    name: "on-demand",
    about: "packets and remaps with tracking on demand",
    work: {
      kind: "projects",
      projects: ["system*"],
      folders: packetsAndRemaps,
      environment: { BATON_TRACKING: "on-demand", BATON_CONNTRACK_WATCH_MS: "1000" },
    },
  },
  {
    name: "properties",
    about: "the property tests with new seeds",
    work: {
      kind: "projects",
      projects: ["unit"],
      folders: ["test/property/"],
      environment: { PROPERTY_SEED: "random" },
    },
  },
  {
    name: "figures",
    about: "gossip and placement in large simulated clusters",
    work: { kind: "script", path: "test/soak/figures.ts" },
  },
];
