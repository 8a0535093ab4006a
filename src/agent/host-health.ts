/**
 * Conditions of this host and its surroundings that break connections although the agent itself works. They appear at
 * /readyz and in `baton instances`.
 */

import { troublesMax } from "../cluster/rpc/limits.ts";
import { type Explanation, type TroubleLists, troubleLists, withCause } from "../core/api/cause.ts";
import { formatPrefix, type IpAddress, type Prefix, prefixContains } from "../core/flow/address.ts";
import type { Port } from "../core/flow/port.ts";
import type { AgentState } from "../core/node/state.ts";
import type { Device, NodeStatus } from "../core/node/status.ts";

export interface HostHealthParts {
  readonly privateAddresses: readonly IpAddress[];
  devices(): readonly Device[];
  defaultHops(): readonly IpAddress[];
  /** Ports of a private address whose traffic is exempt from connection tracking. */
  untrackedPorts(own: IpAddress): readonly Port[];
  /** Troubles of other parts of the agent. */
  others?(): readonly Explanation[];
  /** Why flow events do not reach the stream; undefined if they do. */
  publishingTrouble(): string | undefined;
}

type HealthReport = TroubleLists &
  Required<Pick<NodeStatus, "troubles" | "flowsUnpublished" | "defaultHops" | "untracked">>;

export class HostHealth {
  readonly #parts: HostHealthParts;
  #report: HealthReport = { troubles: [], flowsUnpublished: false, defaultHops: [], untracked: [] };

  constructor(parts: HostHealthParts) {
    this.#parts = parts;
  }

  get report(): HealthReport {
    return this.#report;
  }

  /** Checks again. Returns whether the report has changed. */
  check({ fabric, addresses }: Pick<AgentState, "fabric" | "addresses">): boolean {
    const { privateAddresses } = this.#parts;
    const trouble = this.#parts.publishingTrouble();
    const unpublished = trouble === undefined ? [] : [`${trouble}; new connections are unknown to the trackers`];
    const troubles = [
      ...withCause("flows-unpublished", unpublished),
      ...withCause("private-address", missingAddresses(privateAddresses, this.#parts.devices())),
      ...withCause("private-address", outside(privateAddresses, fabric)),
      ...(this.#parts.others?.() ?? []),
    ];
    const next: HealthReport = {
      ...troubleLists(troubles.slice(0, troublesMax)),
      flowsUnpublished: trouble !== undefined,
      defaultHops: this.#parts.defaultHops(),
      untracked: addresses
        .map(({ address, private: own }) => ({ address, ports: this.#parts.untrackedPorts(own) }))
        .filter(({ ports }) => ports.length > 0),
    };
    const changed = JSON.stringify(next) !== JSON.stringify(this.#report);
    this.#report = next;
    return changed;
  }
}

function missingAddresses(wanted: readonly IpAddress[], devices: readonly Device[]): readonly string[] {
  const own = new Set(devices.flatMap(({ addresses }) => addresses.map(({ address }) => address)));
  const missing = wanted.filter((address) => !own.has(address));
  if (missing.length === 0) return [];
  return [
    `no interface of this host has ${missing.join(", ")}: correct privateAddresses, or add the address to an interface`,
  ];
}

function outside(own: readonly IpAddress[], fabric: readonly Prefix[]): readonly string[] {
  const strays = own.filter((address) => !fabric.some((prefix) => prefixContains(prefix, address)));
  if (fabric.length === 0 || strays.length === 0) return [];
  const found = `the fabric ${fabric.map(formatPrefix).join(", ")} does not contain ${strays.join(", ")}`;
  return [`${found}: correct fabric in the coordinators' configuration`];
}
