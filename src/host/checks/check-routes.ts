/**
 * Lets checks reach a server that is bound to an address which this host does not hold. Only packets from the loopback address
 * find the route, so the host answers no neighbour, and its other programs still reach the holder.
 */
import { type AddressFamily, addressFamilies, familyOf, type IpAddress } from "../../core/flow/address.ts";
import { checksDevice, checkTable } from "../dataplane/agent/on-host-routing.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { isLocal, type Route, reconcileRoutes } from "../kernel/routing/route.ts";
import { listAllRules, reconcileRules } from "../kernel/routing/rule.ts";
import { keepSourceRoutes, sourceRouteSysctls } from "../kernel/routing/source-routes.ts";
import type { Sysctl } from "../kernel/sysctl.ts";

export const loopbackOf = (family: AddressFamily): IpAddress => (family === 4 ? "127.0.0.1" : "::1") as IpAddress;

/** Routes that another program has removed are back after this time. */
const rewriteMs = 400;

export class CheckRoutes implements Disposable {
  readonly #socket: NetlinkSocket;
  readonly #applySysctls: () => void;
  /** Undefined: an earlier run may have left routes. */
  #addresses: readonly IpAddress[] | undefined;
  #writtenMs = 0;

  constructor(socket: NetlinkSocket, applySysctls: () => void) {
    this.#socket = socket;
    this.#applySysctls = applySysctls;
  }

  get sysctls(): readonly Sysctl[] {
    return this.#addresses?.some((address) => familyOf(address) === 4) ? sourceRouteSysctls : [];
  }

  /** Call it before each connection. @throws KernelError */
  reach(address: IpAddress): void {
    const known = this.#addresses ?? [];
    if (known.includes(address)) {
      if (performance.now() - this.#writtenMs >= rewriteMs) this.#write(known);
    } else if (!isLocal(this.#socket, address)) {
      this.#addresses = [...known, address];
      this.#applySysctls();
      this.#write(this.#addresses);
    }
  }

  /** Removes the routes of all other addresses, and of those that the host holds by now. */
  retain(checked: readonly IpAddress[]): void {
    const before = this.#addresses;
    const kept = (before ?? []).filter((address) => checked.includes(address) && !isLocal(this.#socket, address));
    const hasOthers = before
      ? kept.length < before.length
      : listAllRules(this.#socket).some(({ table }) => table === checkTable);
    this.#addresses = kept;
    if (hasOthers) this.#write(kept);
  }

  [Symbol.dispose](): void {
    if (this.#addresses !== undefined) this.retain([]);
  }

  /** The rules come first and go last, because the next run finds the rest by them. */
  #write(addresses: readonly IpAddress[]): void {
    const socket = this.#socket;
    const table = checkTable;
    for (const family of addressFamilies) {
      const length = family === 4 ? 32 : 128;
      const own = addresses.filter((address) => familyOf(address) === family);
      const routes = own.map(
        (address): Route => ({ table, destination: `${address}/${length}`, kind: "local", device: "lo" }),
      );
      const rule = { family, preference: 1, from: { address: loopbackOf(family), length }, table };
      if (own.length > 0) reconcileRules(socket, [rule], family, (one) => one === table);
      else if (!listAllRules(socket).some((one) => one.table === table && one.family === family)) continue;
      if (family === 4) keepSourceRoutes(socket, checksDevice, own);
      reconcileRoutes(socket, table, routes, family);
      if (own.length === 0) reconcileRules(socket, [], family, (one) => one === table);
    }
    this.#writtenMs = performance.now();
  }
}
