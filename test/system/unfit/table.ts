/** The rows of the table: targets that can't serve an address's clients, and fit ones that look like them. */
import { delayPackets, movePackets } from "./late-provider.ts";
import { dns, type Service, type Site, web } from "./site.ts";
import type { Way, WayName } from "./ways.ts";

export interface Row {
  readonly name: string;
  /** The source and the other hosts serve it. Default: {@link web}. */
  readonly service?: Service;
  /** The target serves the clients after all, so the move must succeed and reach it. */
  readonly isFit?: true;
  /** Nothing shows the fault before the flip, so baton can't avoid the target. */
  readonly isHidden?: true;
  /** What the command prints if the clients are not served. */
  readonly says?: RegExp;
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
const lacksWeb = /tcp\/80\b.*nothing listens there/;

export const rows: readonly Row[] = [
  {
    name: "no server",
    says: lacksWeb,
    inCi: ["an evacuation", "a shutdown with one target"],
    prepare: async () => undefined,
  },
  {
    name: "a server at another address",
    says: lacksWeb,
    inCi: ["a remap on a LAN", "a failover on a LAN"],
    async prepare(site, undo) {
      if (site.isOnHost) return await site.serve(site.target, web, site.ownAddress(site.target));
      await site.sh(site.target, `ip address add ${site.address}/32 dev lo`);
      undo.defer(async () => void (await site.sh(site.target, `ip address del ${site.address}/32 dev lo`)));
      await site.serve(site.target, web, site.address);
    },
  },
  {
    name: "a server that binds the address when its host has it",
    service: dns,
    isFit: true,
    inCi: ["a checked remap on a LAN", "a floating drain"],
    appliesTo: onHost,
    prepare: (site) => site.serve(site.target, dns),
  },
  {
    name: "the same program, set to bind only at its start",
    service: dns,
    isHidden: true,
    says: /tcp\/53\b.*nothing listens there/,
    inCi: ["a floating drain"],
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
    name: "a late provider",
    isFit: true,
    inCi: ["a remap at AWS"],
    appliesTo: ({ site }) => site === "cloud",
    prepare: delayPackets,
    atFlip: movePackets,
  },
];
