/** What other programs and machines see of an IPv4 address at a host. Hosts are network namespaces with the device eth0. */
import { expect } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";

const sh = (namespace: string, line: string): Promise<string> =>
  runCommand("ip", ["netns", "exec", namespace, "sh", "-c", line]);

/** The kinds of ARP questions of its neighbour that the host answers. */
export async function arpAnswers(host: string, neighbour: string, address: string): Promise<string[]> {
  const linkAddress = (await sh(host, "cat /sys/class/net/eth0/address")).trim().toUpperCase();
  const own = /inet ([\d.]+)/.exec(await sh(neighbour, "ip -4 address show eth0"))?.[1];
  const answers = Object.entries({ request: `-s ${own}`, probe: "-D" }).map(async ([kind, option]) => {
    const output = await sh(neighbour, `arping -I eth0 -c 1 ${option} ${address} 2>&1 || true`);
    expect(output).toContain("Sent 1 probes");
    return output.includes(linkAddress) ? [kind] : [];
  });
  return (await Promise.all(answers)).flat();
}

/** @param neighbour the holder, if there is one, because arping stops at the first answer */
export async function expectHidden(host: string, neighbour: string, address: string): Promise<void> {
  expect(await sh(host, "ip address")).not.toContain(`${address}/`);
  expect(await arpAnswers(host, neighbour, address)).toEqual([]);
  expect((await sh(host, "sysctl -n net.ipv4.conf.all.arp_announce")).trim()).toBe("2");
}
