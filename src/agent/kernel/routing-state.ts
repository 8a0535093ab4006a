/** Keeps the devices, routes, routing rules and sysctls of the applied state in this host's kernel. */

import { isDeepStrictEqual } from "node:util";
import type { BatonError } from "../../core/api/error.ts";
import type { ChannelKind } from "../../core/api/policy.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { AgentState, Link, LinkId } from "../../core/node/state.ts";
import { carriersOf } from "../../host/dataplane/agent/carriers.ts";
import { reservedPortsPath, withChannelPorts } from "../../host/dataplane/agent/channel-ports.ts";
import { type Routing, renderRouting } from "../../host/dataplane/agent/routing.ts";
import type { MarkLayout } from "../../host/dataplane/nft/mark.ts";
import { ipvsTrackingPath } from "../../host/kernel/ipvs.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { RoutingEvents } from "../../host/kernel/routing/routing-events.ts";
import { PortTaken } from "../../host/kernel/sockets/taken-port.ts";
import { readSysctl, type SavedSysctls, type Sysctl } from "../../host/kernel/sysctl.ts";
import type { HostNetwork, NetworkListing } from "./host-network.ts";
import { renewHosted } from "./hosted-addresses.ts";
import { addRouting, missingRouting, type RoutingSockets, removeRouting } from "./routing-kernel.ts";

/**
 * What to compare: only what the kernel has notified this process of, which takes microseconds if nothing has changed; also
 * sysctls, most of which cause no notification; or everything.
 */
export type CheckDepth = "notified" | "sysctls" | "everything";

export interface RoutingStateParts {
  readonly marks: MarkLayout;
  readonly sockets: RoutingSockets;
  readonly network: HostNetwork;
  readonly sysctls: SavedSysctls;
  /** Whether IPVS translates connections of a private address. */
  balances(): boolean;
  /** The holders' addresses that are no use as next hops. */
  silentPeers(): ReadonlySet<IpAddress>;
  /** The timeouts of connection tracking. Those that a channel needs take precedence. */
  tracking(state: AgentState | undefined): readonly Sysctl[];
}

/** Without this setting, connections that were opened while no agent was listening would never cause an event. */
const connectionEvents: Sysctl = { path: "net/netfilter/nf_conntrack_events", value: "1" };
const ipvsTracking: Sysctl = { path: ipvsTrackingPath, value: "1" };

export class RoutingState implements Disposable {
  readonly #parts: RoutingStateParts;
  readonly #events = new RoutingEvents();
  #written: Routing | undefined;
  /** The kinds of channels whose ports are reserved. */
  #reserving: readonly ChannelKind[] = [];
  /** The host's network as it was when the written routing was last known to be complete. */
  #completeIn: NetworkListing | undefined;
  /** Links whose device or route the kernel has refused. They are left out, and tried again at every complete check. */
  readonly #failures = new Map<LinkId, { readonly link: Link; readonly error: BatonError }>();

  constructor(parts: RoutingStateParts) {
    this.#parts = parts;
  }

  /** From now on the kernel gives the ports of these kinds only to a socket that names one. @throws KernelError */
  reservePorts(kinds: readonly ChannelKind[]): void {
    this.#reserving = kinds;
    this.#parts.sysctls.add(this.#standingSysctls());
  }

  /** The routing that was applied last. */
  get written(): Routing | undefined {
    return this.#written;
  }

  failureOf(link: Link): BatonError | undefined {
    const failure = this.#failures.get(link.id);
    return isDeepStrictEqual(failure?.link, link) ? failure?.error : undefined;
  }

  /**
   * Adds the routing, calls `writeRules`, and then removes what only the old rules needed. Forwarding and loose reverse-path
   * filters come last, when the rules that restrict them are in place. If neither the state nor the host has changed the routing,
   * as in a switch, only the rules are written.
   * @throws KernelError
   */
  apply(state: AgentState, writeRules: (routing: Routing) => void): void {
    const { sockets, network, sysctls } = this.#parts;
    const known = this.#render(state);
    if (this.#completeIn === network.current() && this.#isWritten(known)) {
      writeRules(known);
      return;
    }
    this.#completeIn = undefined;
    const routing = this.#add(state);
    sysctls.add([
      ...this.#standingSysctls(),
      ...routing.sysctls.filter(({ path }) => !/(forwarding|rp_filter)$/.test(path)),
    ]);
    writeRules(routing);
    sysctls.apply([...this.#standingSysctls(), ...routing.sysctls]);
    removeRouting(sockets.routes, routing);
    this.#written = routing;
    this.#completeIn = network.current();
  }

  /** Whether IPVS would bypass connection tracking without baton. */
  ipvsWasUntracked(): boolean {
    return this.#parts.sysctls.originalValue(ipvsTrackingPath) === "0";
  }

  /** Devices that forward IPv4 only because of this routing. */
  guardedDevices({ forwarding }: Routing): string[] {
    const { sysctls } = this.#parts;
    return forwarding.filter((device) => sysctls.originalValue(`net/ipv4/conf/${device}/forwarding`) === "0");
  }

  /**
   * Describes the missing parts of the routing, and sysctls with other values.
   * @throws KernelError
   */
  damage(state: AgentState | undefined, depth: CheckDepth): readonly string[] {
    const disturbed = this.#events.take();
    if (depth === "everything") this.#parts.network.forget();
    if (depth === "notified" && !disturbed) return [];
    const missing = state !== undefined && (disturbed || depth === "everything") ? this.#missing(state, depth) : [];
    const sysctls = [...this.#standingSysctls(), ...(this.#written?.sysctls ?? [])];
    const changed = sysctls.filter(({ path, value }) => readSysctl(path) !== value);
    return [...missing, ...changed.map(({ path }) => `sysctl ${path}`)];
  }

  /** Without a state, only sets the sysctls that an agent always needs. @throws KernelError */
  restore(state: AgentState | undefined): void {
    this.#completeIn = undefined;
    if (state === undefined) this.#parts.sysctls.add([...this.#standingSysctls(), ...this.#timeoutsWithoutState()]);
    else this.apply(state, () => undefined);
  }

  /** Removes all routing of baton, and restores the sysctls. */
  remove(): void {
    removeRouting(this.#parts.sockets.routes, { routes: [], rules: [], devices: [], hosted: [] });
    this.#parts.sysctls.restore();
    this.#written = undefined;
  }

  [Symbol.dispose](): void {
    this.#events[Symbol.dispose]();
  }

  /** `part`: the links and addresses of the state that get their routing. */
  #render(state: AgentState, part: AgentState = state): Routing {
    const { marks, network, sysctls } = this.#parts;
    const links = part.links.filter((link) => this.failureOf(link) === undefined);
    const originalSysctl = (path: string) => sysctls.originalValue(path);
    const host = { ...network.current(), marks, originalSysctl, silentPeers: this.#parts.silentPeers() };
    const routing = renderRouting({ ...part, links }, host, carriersOf(state.links, host));
    const timeouts = this.#parts
      .tracking(state)
      .filter(({ path }) => !routing.sysctls.some((own) => own.path === path));
    return { ...routing, sysctls: [...timeouts, ...routing.sysctls] };
  }

  /** Adds the routing of all links that the kernel accepts, and returns it. */
  #add(state: AgentState): Routing {
    this.#failures.clear();
    const all = this.#render(state);
    if (this.#attempt(all) === undefined) return all;
    this.#findFailures(state, state.links);
    const accepted = this.#render(state);
    const error = this.#attempt(accepted);
    if (error === undefined) return accepted;
    // The kernel refuses the routing of the addresses, which every link needs.
    for (const link of state.links) this.#failures.set(link.id, this.#failures.get(link.id) ?? { link, error });
    return this.#render(state);
  }

  /** Halves the links until the refused ones are found. Each attempt lists the host's routing, so one for each link would be slow. */
  #findFailures(state: AgentState, links: readonly Link[]): void {
    const error = this.#attempt(this.#render(state, { ...state, addresses: [], links }));
    if (error === undefined) return;
    const middle = links.length >> 1;
    if (middle === 0) for (const link of links) this.#failures.set(link.id, { link, error });
    else for (const half of [links.slice(0, middle), links.slice(middle)]) this.#findFailures(state, half);
  }

  #attempt(routing: Routing): BatonError | undefined {
    try {
      addRouting(this.#parts.sockets, routing);
      return undefined;
    } catch (error) {
      if (error instanceof PortTaken) return { code: "CHANNEL_UNAVAILABLE", message: error.message };
      if (error instanceof KernelError) return { code: "NODE_FAILED", message: error.message };
      throw error;
    }
  }

  /**
   * If other programs have changed what the routing depends on, for example their own rules, it is applied anew and does
   * not count as damaged.
   */
  #missing(state: AgentState, depth: CheckDepth): readonly string[] {
    const network = this.#parts.network.current();
    const routing = this.#render(state);
    if (!this.#isWritten(routing) || (depth === "everything" && this.#failures.size > 0)) {
      this.restore(state);
      return [];
    }
    const missing = missingRouting(this.#parts.sockets, routing);
    renewHosted(this.#parts.sockets.routes, routing.hosted);
    this.#completeIn = missing.length === 0 ? network : undefined;
    return missing;
  }

  /** Those that an agent needs with every state. The ports that others have reserved stay reserved. */
  #standingSysctls(): readonly Sysctl[] {
    const reserved = this.#reserving.length === 0 ? undefined : readSysctl(reservedPortsPath);
    const tracking = [connectionEvents, ...(this.#parts.balances() ? [ipvsTracking] : [])];
    if (reserved === undefined) return tracking;
    return [...tracking, { path: reservedPortsPath, value: withChannelPorts(reserved, this.#reserving) }];
  }

  /** A state that an earlier run has applied may need other timeouts, so they stay if any are set. */
  #timeoutsWithoutState(): readonly Sysctl[] {
    const { tracking, sysctls } = this.#parts;
    return tracking(undefined).filter(({ path }) => sysctls.foundValue(path) === undefined);
  }

  #isWritten(routing: Routing): boolean {
    return JSON.stringify(routing) === JSON.stringify(this.#written);
  }
}
