/**
 * Compares what agents and gateways claim with the devices that their hosts have, with each other, and with the fabric.
 * An object is valid for one state of the world.
 */

import { type Explanation, troublesIn, withCause } from "../../core/api/cause.ts";
import type { BatonError } from "../../core/api/error.ts";
import { formatPrefix, type IpAddress, type Prefix, prefixContains } from "../../core/flow/address.ts";
import { faultText } from "../../core/node/status.ts";
import type { World } from "../../core/remap/world.ts";
import { addressesOf, type HostIndex } from "./host-index.ts";

export class HostClaims {
  readonly #world: World;
  readonly #fabric: readonly Prefix[];
  readonly #hosts: HostIndex;
  readonly #foreign: ReadonlySet<IpAddress>;
  readonly #gatewayAddresses = new Set<IpAddress>();

  /** `foreign`: the addresses that do not pass the gateways. */
  constructor(world: World, fabric: readonly Prefix[], hosts: HostIndex, foreign: ReadonlySet<IpAddress> = new Set()) {
    this.#foreign = foreign;
    this.#hosts = hosts;
    this.#world = world;
    this.#fabric = fabric;
    for (const { connected, hello } of world.gateways.values())
      for (const address of connected ? addressesOf(hello) : []) this.#gatewayAddresses.add(address);
  }

  /** Why no public address may be mapped to this private address; undefined if one may be. */
  fault(instance: string, address: IpAddress): BatonError | undefined {
    const own = addressesOf(this.#world.agents.get(instance)?.hello);
    if (own.length > 0 && !own.includes(address)) {
      const found = `the host of ${instance} does not have the address ${address}`;
      const remedy = "correct privateAddresses in its agent's configuration, or add the address to an interface";
      return { code: "UNKNOWN_PRIVATE", message: `${found}: ${remedy}` };
    }
    const other = this.holdersOf(address).find((name) => name !== instance);
    if (other !== undefined) {
      const message = `the hosts of ${instance} and ${other} both have ${address}: give each host addresses of its own`;
      return { code: "PRIVATE_IN_USE", message };
    }
    if (this.#fabric.some((prefix) => prefixContains(prefix, address))) return undefined;
    const found = `the fabric ${this.#fabric.map(formatPrefix).join(", ")} does not contain ${address} of ${instance}`;
    return { code: "INVALID_ARGUMENT", message: `${found}: correct fabric in the coordinators' configuration` };
  }

  /** What an operator should mend at an instance. */
  troubles(instance: string): readonly Explanation[] {
    const agent = this.#world.agents.get(instance);
    if (agent?.connected !== true || agent.hello === undefined) return [];
    const claims = agent.hello.privateAddresses.flatMap((own) => this.fault(instance, own)?.message ?? []);
    const { defaultHops = [] } = agent.status;
    const faults = agent.faults.map(faultText);
    const held = agent.applied?.addresses ?? [];
    const isForeign = held.every(({ address }) => this.#foreign.has(address));
    const needsNoGateway = isForeign && (agent.status.floating !== undefined || this.#foreign.size > 0);
    const all = [
      ...withCause("node-fault", faults),
      ...troublesIn(agent.status),
      ...withCause("private-address", claims),
      ...withCause("default-route", needsNoGateway ? [] : this.#strayHops(defaultHops)),
    ];
    return [...new Map(all.map((trouble) => [trouble.text, trouble])).values()];
  }

  /** The connected agents whose hosts have the address. */
  holdersOf(address: IpAddress): readonly string[] {
    return this.#hosts.agentsAt(address).filter((name) => this.#world.agents.get(name)?.connected === true);
  }

  /** Replies of an instance must pass a gateway. A router in between may lead there, so this is only a hint. */
  #strayHops(hops: readonly IpAddress[]): readonly string[] {
    if (hops.length === 0 || this.#gatewayAddresses.size === 0) return [];
    if (hops.some((hop) => this.#gatewayAddresses.has(hop))) return [];
    const found = `its default route leads to ${hops.join(", ")}, which is not an address of a gateway`;
    const isInside = (address: IpAddress) => this.#fabric.some((prefix) => prefixContains(prefix, address));
    const gateway = [...this.#gatewayAddresses].find(isInside) ?? "ADDRESS-OF-THE-GATEWAY";
    const remedy = `if it does not, run: ip route replace default via ${gateway}`;
    return [`${found}: clients get no replies unless that router sends them through a gateway; ${remedy}`];
  }
}
