/** The table of the kinds of addresses: how baton gets one, and how it moves. */
import { mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/until.ts";
import { withinMs } from "./cluster.ts";
import type { AddressKind, Site, SiteInstance } from "./site.ts";

function mapped(edge: "gateways" | "lan"): AddressKind {
  const isOnHost = edge === "lan";
  return {
    name: edge,
    isOnHost,
    async add({ cluster, address, holder }) {
      const added = await cluster.calls.addAddress(address, holder.instance.name, undefined, { edge });
      return isOnHost ? address : added.private;
    },
    async move({ cluster: { calls }, address }, target) {
      const { id } = await calls.createRemap({ address, target: target.name, policy: { lingerMs: 200 } });
      const remap = await calls.waitForRemap(id, "draining", { timeoutMs: withinMs });
      if (remap.phase === "aborted") throw new Error(`the remap was aborted: ${JSON.stringify(remap.error)}`);
      return isOnHost ? address : remap.targetPrivate;
    },
  };
}

/** `baton floating` finds the agent's configuration in this directory. */
const directoryOf = ({ cluster }: Site, { name }: SiteInstance): string =>
  cluster.lab.directory.data(`commands-${name}`);

const floatingCommand = (site: Site, instance: SiteInstance, ...args: readonly string[]): Promise<string> =>
  site.cluster.baton(instance.name, "floating", ...args, "--directory", directoryOf(site, instance));

const floating: AddressKind = {
  name: "floating",
  isOnHost: true,
  keepsOnlySockets: true,
  async add(site) {
    const peers = site.instances.map(({ own }) => own).join(",");
    for (const instance of site.instances) {
      mkdirSync(directoryOf(site, instance));
      symlinkSync(site.cluster.agentConfig(instance.name), join(directoryOf(site, instance), "agent.yaml"));
      await floatingCommand(site, instance, "add", site.address, "--peer", peers);
    }
    return site.address;
  },
  async move(site, target) {
    const { address, holder, peer } = site;
    await until(`${target.name} has a healthy peer`, withinMs, async () => {
      const [listed] = JSON.parse(await floatingCommand(site, target, "list", "--json"));
      return listed.peers.every(({ healthy }: { healthy: boolean }) => healthy);
    });
    const added = `ip address add ${site.onDevice(address, "eth0", "own")}; cat /sys/class/net/eth0/address`;
    const linkAddress = (await site.sh(target.namespace, added)).trim();
    await site.sh(holder.instance.namespace, `ip address flush dev eth0 to ${address}`);
    await site.sh(peer.namespace, `ip neighbour replace ${address} lladdr ${linkAddress} dev eth0`);
    return address;
  },
};

export const addressKinds: readonly [AddressKind, ...AddressKind[]] = [mapped("lan"), floating, mapped("gateways")];
