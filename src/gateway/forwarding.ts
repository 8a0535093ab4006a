/** Enables forwarding between the gateway's devices, and keeps it enabled. */

import type { AddressFamily } from "../core/flow/address.ts";
import type { Device } from "../core/node/status.ts";
import type { GatewayDevices } from "../host/dataplane/gateway/gateway-ruleset.ts";
import { ipv6Forwarding } from "../host/dataplane/nft/ipv6-forwarding.ts";
import type { Removals } from "../host/kernel/removals.ts";
import { deviceSysctlPath, readSysctl, type SavedSysctls, type Sysctl } from "../host/kernel/sysctl.ts";

export interface ForwardingParts extends Pick<GatewayDevices, "publicDevice" | "fabricDevice"> {
  readonly hostDevices: readonly Device[];
  readonly sysctls: SavedSysctls;
  readonly removals: Pick<Removals, "note">;
}

export class Forwarding {
  /** Devices on which baton itself enables forwarding are guarded: they forward only what baton translates. */
  readonly devices: GatewayDevices;
  readonly #parts: ForwardingParts;
  readonly #needed: Readonly<Record<AddressFamily, readonly Sysctl[]>>;
  #enabled: readonly Sysctl[] = [];

  constructor(parts: ForwardingParts) {
    const { publicDevice, fabricDevice, hostDevices, sysctls } = parts;
    const both = [publicDevice, fabricDevice];
    const pathOf = (device: string) => deviceSysctlPath(4, device, "forwarding");
    const ipv6 = ipv6Forwarding(both, {
      deviceOf: new Map(hostDevices.flatMap(({ name, addresses }) => addresses.map(({ address }) => [address, name]))),
      originalSysctl: (path) => sysctls.originalValue(path),
    });
    const guardedDevices = both.filter((device) => sysctls.originalValue(pathOf(device)) === "0");
    this.devices = { publicDevice, fabricDevice, guardedDevices, guardedIpv6: ipv6.guarded };
    this.#needed = { 4: both.map((device) => ({ path: pathOf(device), value: "1" })), 6: ipv6.sysctls };
    this.#parts = parts;
  }

  /**
   * Call it after the rules are written: without them, the host would forward packets that the gateway must drop.
   * @param families those that the rules translate; undefined if only an earlier run knew, whose settings then stay
   */
  keep(families: readonly AddressFamily[] | undefined): void {
    const { sysctls, removals } = this.#parts;
    // A device takes its sysctls with it when it is removed.
    const exists = ({ path }: Sysctl) => readSysctl(path) !== undefined;
    const changed = this.#enabled.filter(({ path, value }) => (readSysctl(path) ?? value) !== value);
    removals.note(changed.map(({ path }) => `sysctl ${path}`));
    const wanted = (families ?? ([4] as const)).flatMap((family) => this.#needed[family]);
    if (changed.length === 0 && wanted.length === this.#enabled.length) return;
    if (families === undefined) sysctls.add(wanted);
    else sysctls.apply(wanted.filter(exists));
    this.#enabled = wanted;
  }
}
