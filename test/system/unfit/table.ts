/** The rows of the table: targets that can't serve an address's clients, and fit ones that look like them. */

import { until } from "../../support/until.ts";
import { isolate } from "../operated-lab.ts";
import { ClusterSite } from "./cluster-site.ts";
import { delayPackets, movePackets } from "./late-provider.ts";
import { dns, type Service, type Site, web, withinMs } from "./site.ts";
import type { Way, WayName } from "./ways.ts";

export interface Row {
  readonly name: string;
  /** The source and the other hosts serve it. Default: {@link web}. */
  readonly service?: Service;
  /** The target serves the clients after all, so the move must succeed and reach it. */
  readonly isFit?: true;
  /** baton may warn about this fit target until a check has passed. */
  readonly isWarned?: true;
  /** A server runs at the target, and binds the address after the flip. */
  readonly bindsLate?: true;
  /** Nothing shows the fault before the flip, so baton can't avoid the target. */
  readonly isHidden?: true;
  /** What the command prints if the clients are not served. */
  readonly says?: RegExp;
  /** The command may have ended before the fault shows, so only `baton status` must name it. */
  readonly isLate?: true;
  /** The soak has the other ways. */
  readonly inCi: readonly WayName[];
  /** Default: every way. */
  appliesTo?(way: Way, name: WayName): boolean;
  /** Sets the target up. It has no server yet. `undo` runs after the judgement. */
  prepare(site: Site, undo: AsyncDisposableStack): Promise<void>;
  /** Runs when the target has become the holder. */
  atFlip?(site: Site): Promise<void>;
}

const onHost = ({ site }: Way): boolean => site === "lan" || site === "pair";
/** A single standby that is cut off never gets the address. */
const onLan = ({ site }: Way, name: WayName): boolean => site === "lan" && !name.endsWith("with one standby");
const lacksWeb = /tcp\/80\b.*nothing listens there/;

export const rows: readonly Row[] = [
  {
    name: "no server",
    says: lacksWeb,
    inCi: ["a shutdown with one target"],
    prepare: async () => undefined,
  },
  {
    name: "a server at another address",
    says: lacksWeb,
    inCi: ["a failover on a LAN"],
    async prepare(site, undo) {
      if (site.isOnHost) return await site.serve(site.target, web, site.ownAddress(site.target));
      await site.sh(site.target, `ip address add ${site.address}/32 dev lo`);
      undo.defer(async () => void (await site.sh(site.target, `ip address del ${site.address}/32 dev lo`)));
      await site.serve(site.target, web, site.address);
    },
  },
  {
    name: "a server that binds the address when its host has it",
    bindsLate: true,
    service: dns,
    isFit: true,
    inCi: ["a floating drain"],
    appliesTo: onHost,
    prepare: (site) => site.serve(site.target, dns),
  },
  {
    name: "the same program, set to bind only at its start",
    service: dns,
    isHidden: true,
    says: /tcp\/53\b.*nothing listens there/,
    inCi: [],
    // Nobody reads a command's output during a failover.
    appliesTo: (way, name) => onHost(way) && !name.includes("failover"),
    prepare: (site) => site.serve(site.target, dns, "--bind-interfaces"),
  },
  {
    name: "a script that starts the server after the move",
    isFit: true,
    inCi: ["an evacuation to a named target"],
    appliesTo: ({ protects }) => protects === undefined,
    prepare: async () => undefined,
    atFlip: (site) => site.serve(site.target, web),
  },
  {
    name: "a script that binds the server to the address after the move",
    bindsLate: true,
    isFit: true,
    inCi: ["a checked remap on a LAN"],
    appliesTo: ({ site, chooses }) => (site === "lan" || site === "bgp") && !chooses,
    prepare: (site) => site.serve(site.target, web, site.ownAddress(site.target)),
    async atFlip(site) {
      const hasArrived = async () => (await site.sh(site.target, `ip -o address show to ${site.address}`)) !== "";
      await until("the address at the target", withinMs, hasArrived);
      await site.stopServers(site.target);
      await site.serve(site.target, web, site.address);
    },
  },
  {
    name: "a NAT rule that leads to a server at the host's own address",
    isFit: true,
    isWarned: true,
    inCi: [],
    appliesTo: (_, name) => name === "a checked remap on a LAN",
    async prepare(site, undo) {
      const own = site.ownAddress(site.target);
      const chain = `type nat hook prerouting priority dstnat; ip daddr ${site.address} tcp dport { 80, 443 } dnat to ${own};`;
      await site.sh(site.target, `nft 'table ip own { chain inward { ${chain} }; }'`);
      undo.defer(async () => void (await site.sh(site.target, "nft delete table ip own")));
      await site.serve(site.target, web, own);
    },
  },
  {
    name: "a late provider",
    isFit: true,
    inCi: [],
    appliesTo: ({ site }) => site === "cloud",
    prepare: delayPackets,
    atFlip: movePackets,
  },
  {
    name: "the wrong segment",
    inCi: ["a remap on a LAN"],
    appliesTo: onLan,
    async prepare(site, undo) {
      await site.serve(site.target, web);
      if (site instanceof ClusterSite) undo.use(await isolate(site.lab.fixture, site.target));
    },
  },
  {
    name: "the wrong subnet",
    inCi: ["an evacuation to a named target"],
    appliesTo: onLan,
    async prepare(site, undo) {
      await site.serve(site.target, web);
      const renumber = (from: string, to: string): string =>
        `ip address add ${to}.13/24 dev eth1; ip address del ${from}.13/24 dev eth1; ip route replace default via ${to}.1`;
      await site.sh(site.target, renumber("10.0.1", "10.0.9"));
      undo.defer(async () => void (await site.sh(site.target, renumber("10.0.9", "10.0.1"))));
    },
  },
  {
    name: "a server that dies at the flip",
    isHidden: true,
    isLate: true,
    inCi: ["an evacuation"],
    // A check may or may not notice the death before the remap ends.
    appliesTo: ({ protects, chooses }) => protects === undefined || chooses === true,
    prepare: (site) => site.serve(site.target, web),
    atFlip: (site) => site.stopServers(site.target),
  },
];
