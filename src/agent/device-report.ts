/** What an agent tells the coordinator about this host's devices: all of them in its hello, and later changes in its status. */
import { isDeepStrictEqual } from "node:util";
import { addressesPerDeviceMax } from "../cluster/rpc/limits.ts";
import { type IpAddress, isLinkScoped } from "../core/flow/address.ts";
import type { Device } from "../core/node/status.ts";
import type { FloatingAgent } from "../floating/floating-agent.ts";
import type { AgentConfig } from "./config.ts";

export class DeviceReport {
  readonly #devices: () => readonly Device[];
  readonly #private: ReadonlySet<IpAddress>;
  readonly #floating: Pick<FloatingAgent, "addresses">;
  #told: readonly Device[] | undefined;
  #changed: readonly Device[] | undefined;

  constructor(
    devices: () => readonly Device[],
    config: Pick<AgentConfig, "privateAddresses">,
    floating: Pick<FloatingAgent, "addresses"> = { addresses: [] },
  ) {
    this.#devices = devices;
    this.#private = new Set(config.privateAddresses);
    this.#floating = floating;
  }

  /** Undefined while the hello is still true. */
  get changed(): readonly Device[] | undefined {
    return this.#changed;
  }

  forHello(): readonly Device[] {
    const devices = this.#list();
    this.#told = withAddresses(devices);
    return devices;
  }

  /** Compares the devices with the hello. Returns whether {@link changed} has another value. */
  check(): boolean {
    const before = this.#changed;
    const now = withAddresses(this.#list());
    this.#changed = this.#told === undefined || isDeepStrictEqual(now, this.#told) ? undefined : now;
    return !isDeepStrictEqual(before, this.#changed);
  }

  /** A coordinator refuses a device with too many addresses, such as that of kube-proxy. So the private ones come first. */
  #list(): readonly Device[] {
    const floating = new Set(this.#floating.addresses.map(({ address }) => address));
    return this.#devices().map(({ name, linkAddress, mtu, addresses: all }) => {
      const own = all.filter(({ address }) => this.#private.has(address));
      const others = all.filter(({ address }) => !this.#private.has(address) && !floating.has(address));
      return { name, linkAddress, mtu, addresses: [...own, ...others].slice(0, addressesPerDeviceMax) };
    });
  }
}

/** The devices of containers come and go, and have only link-local addresses. */
function withAddresses(devices: readonly Device[]): readonly Device[] {
  return devices.flatMap((device) => {
    const addresses = device.addresses.filter(({ address }) => !isLinkScoped(address));
    return addresses.length === 0 ? [] : { ...device, addresses };
  });
}
