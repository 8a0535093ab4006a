/** Keeps the table of the fast path (src/host/dataplane/agent/fast-path.ts) in the kernel, and follows changes of the host's routes. */
import { isDeepStrictEqual } from "node:util";
import { familyOf } from "../../core/flow/address.ts";
import type { LinkId } from "../../core/node/state.ts";
import {
  type FastPathHost,
  fastPathLinks,
  fastPathObstacles,
  fastPathTable,
  fastTableName,
} from "../../host/dataplane/agent/fast-path.ts";
import type { RuleScope } from "../../host/dataplane/agent/rule-scope.ts";
import {
  noObjects,
  removalOf,
  type TableObjects,
  type TableUpdate,
  updateOf,
} from "../../host/dataplane/nft/table-update.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import type { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { readEgressRoute } from "../../host/kernel/routing/egress-route.ts";
import { RoutingEvents } from "../../host/kernel/routing/routing-events.ts";

export interface FastPathUpdate extends TableUpdate {
  readonly egressRoutes: FastPathHost["egressRoutes"];
  readonly obstacles: ReadonlyMap<LinkId, string>;
}

export class FastPathKernel implements Disposable {
  readonly #events = new RoutingEvents("main");
  #use: FastPathHost["use"];
  readonly #routes: NetlinkSocket;
  /** Undefined if the kernel has no such table. */
  #objects: TableObjects | undefined;
  #egressRoutes: FastPathHost["egressRoutes"] = new Map();
  /** No change of the routes was noticed since {@link #egressRoutes} was read. */
  #isCurrent = false;
  #obstacles: ReadonlyMap<LinkId, string> = new Map();

  constructor(use: FastPathHost["use"], routes: NetlinkSocket, present: TableObjects | undefined) {
    this.#use = use;
    this.#routes = routes;
    this.#objects = present;
  }

  get isPresent(): boolean {
    return this.#objects !== undefined;
  }

  get objects(): TableObjects {
    return this.#objects ?? noObjects;
  }

  /**
   * Call {@link written} when the kernel has executed the commands. Routes that packets already take are not read again, so
   * that a switch does not wait for the listings.
   */
  update(scope: RuleScope): FastPathUpdate {
    const host = this.#host(scope, this.#isCurrent ? this.#egressRoutes : new Map());
    const content = fastPathTable(scope, host);
    const { egressRoutes } = host;
    const obstacles = fastPathObstacles(scope, host);
    const update =
      content === undefined
        ? removalOf(fastTableName, this.#objects)
        : updateOf(fastTableName, content, this.#objects ?? noObjects);
    return { ...update, egressRoutes, obstacles };
  }

  written({ wanted, egressRoutes, obstacles }: FastPathUpdate): void {
    this.#obstacles = obstacles;
    this.#objects = wanted === noObjects ? undefined : wanted;
    this.#egressRoutes = egressRoutes;
    this.#isCurrent = [...egressRoutes.values()].every((route) => typeof route !== "string");
  }

  /** Called when another program has changed the kernel's tables. */
  reread(present: TableObjects | undefined): void {
    this.#objects = present;
    this.#isCurrent = false;
  }

  /** Called when the kernel has refused the table's rules. All packets take the normal path from then on. */
  giveUp(): void {
    this.#use = "unsupported";
  }

  /**
   * Whether the host's routes have changed since the table was written. Unless `depth` is "everything", they are read only
   * after a notification, and only while packets take the fast path: a host with very many routes gets many notifications.
   */
  isOutdated(scope: RuleScope, depth: "notified" | "everything"): boolean {
    if (!this.isPresent) return false;
    const notified = this.#events.take() && [...this.#egressRoutes.values()].some((route) => typeof route !== "string");
    if (!notified && depth !== "everything") return false;
    if (isDeepStrictEqual(this.#host(scope, new Map()).egressRoutes, this.#egressRoutes)) return false;
    this.#isCurrent = false;
    return true;
  }

  [Symbol.dispose](): void {
    this.#events[Symbol.dispose]();
  }

  /** Why the packets of a link take the normal path; "" if they take the fast path, undefined if none are followed. */
  obstacle(link: LinkId): string | undefined {
    return this.#obstacles.get(link);
  }

  /** Reads only the routes that the state needs, so a host that follows nobody reads none. */
  #host({ state }: RuleScope, known: FastPathHost["egressRoutes"]): FastPathHost {
    const links = this.#use === "on" ? fastPathLinks(state) : [];
    const families = [...new Set(links.map(({ localPrivate }) => familyOf(localPrivate)))];
    const routes = families.map(
      (family) => [family, known.get(family) ?? readEgressRoute(this.#routes, family)] as const,
    );
    return { use: this.#use, egressRoutes: new Map(routes) };
  }
}

/** Whether this kernel can forward packets from the ingress hook, found by trying. */
export function canForwardAtIngress(nftables: Nftables): boolean {
  const table = `${fastTableName}_trial`;
  const rule = `add rule ${table} c fwd ip to 127.0.0.1 device "lo"`;
  return nftables.run(`add table ${table}\nadd chain ${table} c\n${rule}\ndelete table ${table}\n`).ok;
}
