/** The parts of the soak, in the order in which their files start. The long files come first. Pure. */
import type { Group } from "../../run/schedule.ts";

export interface Part extends Group {
  readonly about: string;
  /** A project of vitest. Without one, each path is a script whose last line is "N passed, N failed". */
  readonly project?: string;
  /** Patterns of paths. Each file or folder that matches is one job. */
  readonly paths: readonly string[];
  /** Only files with this text are jobs. */
  readonly containing?: string;
  /** Further patterns for the full soak. */
  readonly fullPaths?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** It runs only if it is named, and in the full soak. */
  readonly isOptional?: true;
}

/** The tests in the folder of test/soak that has the part's name. */
function folder(name: string, about: string): Part {
  const paths = [`test/soak/${name}/{,alone/}*.test.ts`];
  return { name, about, project: "soak", paths, fullPaths: [`test/soak/${name}/full/**/*.test.ts`] };
}

/** Files of CI that run again with other settings. */
const packetsAndRemaps = {
  // The projects of the system tests, and that of the soak.
  project: "s*",
  paths: [
    "test/system/kernel/packets/*.test.ts",
    "test/system/tour/alone/remap-live.test.ts",
    "test/system/basic/remap/**/remap-{udp,tcp-edges}.test.ts",
  ],
  fullPaths: ["test/system/{basic/,}remap/**/*.test.ts"],
};

export const parts: readonly Part[] = [
  { ...folder("debian", "the kernel and systemd of Debian 12, in QEMU"), lock: "qemu", processors: 1 },
  {
    name: "debian-13",
    about: "floating and LAN addresses on Debian 13; only by name, or with --full",
    project: "soak",
    paths: ["test/soak/debian/{,alone/}debian-{floating,floating-ipvs,floating-tunnels,shutdown,lan}.test.ts"],
    fullPaths: ["test/soak/debian/{debian,debian-bonds,debian-ipvs,full/debian-table}.test.ts"],
    environment: { DEBIAN_VERSION: "13" },
    lock: "qemu",
    processors: 1,
    isOptional: true,
  },
  {
    ...folder("kubernetes", "the Helm chart on real Kubernetes, beside a control"),
    lock: "kubernetes",
    processors: 0.8,
  },
  // Its tracking entries expire after 3 s. If the test waits so long for a processor, a container loses its connection.
  { ...folder("truth", "connection events and look-ups beside the sockets' own log, with 51 seeds"), processors: 1 },
  folder("docs", "documented commands and the console's demo"),
  folder("troubles", "clocks, disks, pauses and partitions, by role"),
  folder("store", "backups, power cuts and control hosts"),
  folder("security", "certificates and their replacement"),
  folder("packages", "installation, upgrades and alerts"),
  // The services of one chaos lab have priority. Beside QEMU they leave no processor for those of the other.
  { ...folder("chaos", "random remaps and faults in real labs"), lock: "chaos" },
  folder("floating", "floating addresses and failover"),
  folder("balanced", "the addresses of Services, without Kubernetes"),
  folder("networks", "edges, links, firewalls and NAT"),
  { name: "containers", about: "baton in Docker", project: "containers-long", paths: ["test/containers/long"] },
  folder("drains", "drains with affinity, shares, stalls and faults"),
  folder("trackers", "trackers, shards and flow events"),
  {
    name: "buckets",
    about: "the speed of look-ups while an address changes its buckets",
    project: "system*",
    paths: ["test/system/cluster/alone/buckets.test.ts"],
    environment: { LOOKUP_P99_MS: "1000" },
  },
  {
    name: "event-rate",
    about: "the rate of events while a tracker crashes",
    project: "system*",
    paths: ["test/system/cluster/alone/tracker-crash.test.ts"],
    environment: { EVENTS_PER_SECOND_MIN: "2000" },
  },
  folder("gossip", "members, invalid datagrams and removed rules"),
  folder("remaps", "remaps with every option and channel"),
  {
    name: "variants",
    about: "system tests with the cases that CI leaves out",
    project: "system*",
    paths: ["test/system/**/*.test.ts"],
    containing: "/support/variants.ts",
    environment: { TEST_VARIANTS: "true" },
  },
  {
    name: "normal-way",
    about: "packets and remaps without the fast paths",
    ...packetsAndRemaps,
    fullPaths: [...packetsAndRemaps.fullPaths, "test/soak/remaps/**/*.test.ts"],
    environment: { BATON_FAST_PATH: "false" },
  },
  {
    name: "on-demand",
    about: "packets and remaps with tracking on demand",
    ...packetsAndRemaps,
    environment: { BATON_TRACKING: "on-demand", BATON_CONNTRACK_WATCH_MS: "1000" },
  },
  folder("load", "many flows, remaps and addresses, and a full table"),
  { name: "figures", about: "gossip and placement in large simulated clusters", paths: ["test/soak/figures.ts"] },
  folder("simulation", "the control plane in simulated time"),
  {
    name: "properties",
    about: "the property tests with new seeds",
    project: "unit",
    paths: ["test/property"],
    environment: { PROPERTY_SEED: "random" },
  },
];
