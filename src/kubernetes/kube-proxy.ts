/** Finds out whether kube-proxy serves this node in a mode that baton supports, and asks it about a node's pods. */
import { addressFamilies, type IpAddress } from "../core/flow/address.ts";
import { familyWords, wordsOf } from "../host/dataplane/nft/rule-family.ts";
import { listDevices, type NetworkDevice } from "../host/kernel/devices/device.ts";
import { attribute, concatBytes, textAttribute } from "../host/kernel/netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../host/kernel/netlink/netlink.ts";
import { aboutTable, nftMessage } from "../host/kernel/nftables/nft-message.ts";
import { chainField, dumpTable, listObjects } from "../host/kernel/nftables/nft-objects.ts";
import { elementField, streamSetKeys } from "../host/kernel/nftables/set-elements.ts";
import { openRouteSocket, rawAddress } from "../host/kernel/routing/rtnetlink.ts";
import type { Clock } from "../runtime/clock.ts";
import { get } from "../runtime/http.ts";

export const proxyFaults = {
  ipvs: "kube-proxy runs in the mode ipvs. baton needs the mode iptables or nftables",
  cilium: "Cilium replaces kube-proxy there. baton does not work with an eBPF proxy",
  none: "it has no rules of kube-proxy. baton does not work with an eBPF proxy",
} as const;
export type ProxyKind = keyof typeof proxyFaults | "supported";

/** A table and a chain that kube-proxy creates: in the mode nftables, and in the mode iptables. */
const chains = [
  ["kube-proxy", "services"],
  ["nat", "KUBE-SERVICES"],
] as const;
/** kube-proxy's maps of the Services with endpoints, and of those without. */
const serviceMaps = ["service-ips", "no-endpoint-services"];
const serviceChains = ["KUBE-SERVICES", "KUBE-EXTERNAL-SERVICES"];
const ruleField = { chain: 2, expressions: 4 } as const;
const metricsPort = 10_249;
const answerMs = 2_000;

export async function findProxy(clock: Clock, signal: AbortSignal): Promise<ProxyKind> {
  using routes = openRouteSocket();
  using netfilter = new NetlinkSocket(netlinkFamily.netfilter);
  if (ipvsAddresses(listDevices(routes)).length > 0) return "ipvs";
  for (const family of addressFamilies)
    for (const [table, chain] of chains) {
      const about = concatBytes([
        aboutTable(`${familyWords[family].ip} ${table}`),
        textAttribute(chainField.name, chain),
      ]);
      if (netfilter.tryRequest(nftMessage.getChain, 0, about, `find the chain ${chain}`).ok) return "supported";
    }
  // nftables does not show the rules of the legacy iptables.
  return (await ask("127.0.0.1", metricsPort, "/proxyMode", clock, signal))?.trim() === "iptables"
    ? "supported"
    : "none";
}

/** Whether the kernel shows a Service with this address, in any mode of kube-proxy except the legacy iptables. */
export function isProxied(netfilter: NetlinkSocket, devices: readonly NetworkDevice[], address: IpAddress): boolean {
  const { ip } = wordsOf(address);
  const raw = Buffer.from(rawAddress(address));
  const isInMap = (): boolean =>
    listObjects(netfilter, `${ip} kube-proxy`)
      .sets.filter((name) => serviceMaps.includes(name))
      .flatMap((name) =>
        Array.from(streamSetKeys(netfilter, `${ip} kube-proxy`, name), (key) =>
          raw.equals(key.subarray(0, raw.length)),
        ),
      )
      .includes(true);
  const compared = Buffer.from(attribute(elementField.value, raw));
  const isInRule = (table: string): boolean =>
    dumpTable(netfilter, nftMessage.getRule, `${ip} ${table}`).some(
      (rule) =>
        serviceChains.includes(rule.text(ruleField.chain) ?? "") &&
        Buffer.from(rule.bytes(ruleField.expressions) ?? []).includes(compared),
    );
  return ipvsAddresses(devices).includes(address) || isInMap() || ["nat", "filter"].some(isInRule);
}

const ipvsAddresses = (devices: readonly NetworkDevice[]): IpAddress[] =>
  devices.find(({ name }) => name === "kube-ipvs0")?.addresses.map(({ address }) => address) ?? [];

export async function hasReadyPod(
  node: IpAddress,
  healthPort: number,
  clock: Clock,
  signal: AbortSignal,
): Promise<boolean> {
  return (await ask(node, healthPort, "/healthz", clock, signal)) !== undefined;
}

/** Sends an HTTP GET. Returns the beginning of the body, or undefined unless the status is 200. */
function ask(host: string, port: number, path: string, clock: Clock, signal: AbortSignal): Promise<string | undefined> {
  return new Promise((resolve) => {
    const request = get({ host, port, path, agent: false, signal: clock.timeout(answerMs, signal) }, (response) =>
      response.once("readable", () => {
        resolve(response.statusCode === 200 ? String(response.read() ?? "") : undefined);
        response.destroy();
      }),
    );
    request.on("error", () => undefined).on("close", () => clock.defer(() => resolve(undefined)));
  });
}
