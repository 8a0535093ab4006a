/** The parts of the soak in the order in which they run, and the part of each test file. Pure. */

/** Runs the files of vitest's projects that it owns. */
interface OwnFiles {
  readonly kind: "files";
  readonly project: "soak" | "containers*";
  /** Tested against a file's name without its extension. The first part that matches owns the file. */
  readonly names: RegExp;
}

/** Runs whole projects of vitest, or repeats some of their files with other settings. */
interface Projects {
  readonly kind: "projects";
  readonly projects: readonly string[];
  /** Parts of the files' paths. */
  readonly filters: readonly string[];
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
  readonly work: OwnFiles | Projects | Script;
}

/** Paths of test files, by project. */
export type ProjectFiles = Readonly<Record<OwnFiles["project"], readonly string[]>>;

function files(name: string, about: string, names: RegExp, project: OwnFiles["project"] = "soak"): Part {
  return { name, about, work: { kind: "files", project, names } };
}

const packetsAndRemaps = ["/remap-", "system/packet-", "system/flush", "system/boot"];

export const parts: readonly Part[] = [
  {
    name: "system",
    about: "the system tests that npm test leaves out, apart from the long ones",
    work: { kind: "projects", projects: ["system-further*"], filters: [], environment: {} },
  },
  files("simulation", "the control plane in simulated time", /^control-plane-/),
  files("chaos", "random remaps and faults in real labs", /^chaos/),
  files("remaps", "remaps with every option", /^(?:remap-|affinity|away|share-|slow-switch|stalls|steering)/),
  files("networks", "channels, edges, firewalls and NAT", /^(?:channels|docker-|edge|firewalld|link-|translated)/),
  files("floating", "floating addresses and failover", /^(?:floating|failover)/),
  files("load", "many flows and remaps, and a full table", /^(?:many-|full-table)/),
  files("trackers", "trackers, shards and flow events", /^(?:tracker-|shard-|hosting|flow-events)/),
  files("gossip", "members, invalid datagrams and removed rules", /^gossip-/),
  files(
    "store",
    "backups, power cuts and control hosts",
    /^(?:backup|lost-writes|power-cut|replicated-|.*control-hosts)/,
  ),
  files("security", "certificates and their replacement", /secure|^rotate-/),
  files("packages", "installation and upgrades", /^(?:deb$|install|nats-package|upgrade|fleet)/),
  files("docs", "documented commands and the console's demo", /^(?:documented-|console-demo)/),
  files("debian", "the kernels and systemd of Debian, in QEMU", /^debian/),
  files("other", "the files that no part above has", /^/),
  files("containers", "baton in Docker", /^/, "containers*"),
  {
    name: "normal-way",
    about: "packets and remaps without the fast paths",
    work: {
      kind: "projects",
      projects: ["system*", "soak"],
      filters: [...packetsAndRemaps, "soak/steering", "soak/channels"],
      environment: { BATON_FAST_PATH: "false" },
    },
  },
  {
    name: "on-demand",
    about: "packets and remaps with tracking on demand",
    work: {
      kind: "projects",
      projects: ["system*"],
      filters: packetsAndRemaps,
      environment: { BATON_TRACKING: "on-demand", BATON_CONNTRACK_WATCH_MS: "1000" },
    },
  },
  {
    name: "properties",
    about: "the property tests with new seeds",
    work: {
      kind: "projects",
      projects: ["unit"],
      filters: ["test/property"],
      environment: { PROPERTY_SEED: "random" },
    },
  },
  {
    name: "figures",
    about: "gossip and placement in large simulated clusters",
    work: { kind: "script", path: "test/soak/figures.ts" },
  },
];

export function filesOf(part: Part, all: ProjectFiles): readonly string[] {
  if (part.work.kind !== "files") return [];
  const { project } = part.work;
  return all[project].filter((path) => {
    const name = path.replace(/^.*\/|\.test\.ts$/g, "");
    return (
      part === parts.find(({ work }) => work.kind === "files" && work.project === project && work.names.test(name))
    );
  });
}
