/**
 * Finds out whether Cilium replaces kube-proxy on this node. Its eBPF programs then take the packets before nftables sees
 * them, also if kube-proxy still runs or has left its rules.
 */
import { listDevices } from "../host/kernel/devices/device.ts";
import { openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { abortable } from "../runtime/abortable.ts";
import type { Logger } from "../runtime/log.ts";
import type { Api, ApiObject, Collection } from "./api.ts";
import { Mirror } from "./mirror.ts";

interface ConfigMapObject extends ApiObject {
  readonly data?: Readonly<Record<string, string>>;
}

interface CiliumConfig {
  readonly namespace: string | undefined;
  readonly replacesProxy: boolean;
}

/** Older versions of Cilium have the values `strict` and `probe`, and can take over the nodes' ports alone. */
const configs: Collection<ConfigMapObject, CiliumConfig> = {
  path: "/api/v1/configmaps",
  query: { fieldSelector: "metadata.name=cilium-config" },
  read: ({ metadata: { namespace }, data = {} }) => ({
    namespace,
    replacesProxy: ["kube-proxy-replacement", "enable-node-port"].some((key) =>
      /^(?:true|strict|probe)$/i.test(data[key]?.trim() ?? ""),
    ),
  }),
};

export class Cilium {
  readonly #configs: Mirror<ConfigMapObject, CiliumConfig>;
  readonly #onChange: () => void;
  readonly #appeared = Promise.withResolvers<void>();
  #isOnNode = false;

  constructor(api: Api, onChange: () => void) {
    this.#configs = new Mirror(api, configs, onChange);
    this.#onChange = onChange;
  }

  /** Undefined while Cilium is on this node and its configuration is not listed yet. */
  get replacesProxy(): boolean | undefined {
    if (!this.#isOnNode) return false;
    const all = this.#configs.items;
    // Any namespace may have a ConfigMap of this name, so the usual namespace decides if it has one.
    const usual = all?.find(({ namespace }) => namespace === "kube-system");
    return usual?.replacesProxy ?? all?.some(({ replacesProxy }) => replacesProxy);
  }

  findDevice(): void {
    using routes = openRouteSocket();
    const isOnNode = listDevices(routes).some(({ name }) => name === "cilium_host");
    if (isOnNode === this.#isOnNode) return;
    this.#isOnNode = isOnNode;
    this.#appeared.resolve();
    this.#onChange();
  }

  /** A node without Cilium asks the API nothing. Throws only the abort reason. */
  async run(log: Logger, signal: AbortSignal): Promise<never> {
    await abortable(this.#appeared.promise, signal);
    return await this.#configs.run(log, signal);
  }
}
