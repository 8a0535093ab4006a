/** Cuts the fabric between machines. */
import { randomBytes } from "node:crypto";
import { allSettled } from "./engine.ts";
import type { HostContainer } from "./machine.ts";
import type { Partition } from "./types.ts";

/** Before baton's fast path, which is at the same hook. */
const priority = -10_000;

/**
 * Each host drops the frames of the other group when they arrive. It recognises them by their Ethernet source, because packets in
 * a channel or from the gateway have the addresses of clients.
 */
export async function cutBetween(one: readonly HostContainer[], other: readonly HostContainer[]): Promise<Partition> {
  const table = `netdev partition_${randomBytes(4).toString("hex")}`;
  const cut = new Set<HostContainer>();
  const heal = async (): Promise<void> => {
    const hosts = [...cut];
    cut.clear();
    await allSettled(hosts.map((host) => host.run(`nft delete table ${table}`)));
  };
  const drop = async (host: HostContainer, sources: readonly string[]): Promise<void> => {
    const hook = `type filter hook ingress device ${fabricDevice(host)} priority ${priority}`;
    await host.run(`nft "table ${table} { chain cut { ${hook}; ether saddr { ${sources.join(", ")} } drop; }; }"`);
    cut.add(host);
  };
  const [ofOne, ofOther] = await Promise.all([linkAddresses(one), linkAddresses(other)]);
  try {
    await allSettled([...one.map((host) => drop(host, ofOther)), ...other.map((host) => drop(host, ofOne))]);
  } catch (error) {
    await heal();
    throw error;
  }
  return { heal, [Symbol.asyncDispose]: heal };
}

async function linkAddresses(hosts: readonly HostContainer[]): Promise<string[]> {
  const read = async (host: HostContainer) => await host.run(`cat /sys/class/net/${fabricDevice(host)}/address`);
  return (await Promise.all(hosts.map(read))).map((text) => text.trim());
}

/** For a shell on the host. */
function fabricDevice(host: HostContainer): string {
  return `$(baton-device ${host.getIpAddress()})`;
}
