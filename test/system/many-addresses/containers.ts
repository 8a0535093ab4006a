/** Gives vm-a and vm-b a network namespace with the lab's server, and publishes its echo port by NAT, as a container engine does. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { Namespace } from "../kernel/namespace.ts";
import type { LabFixture } from "../lab-fixture.ts";

const server = join(import.meta.dirname, "../../../services/lab/traffic/server.ts");

/** The servers call themselves container-vm-a and container-vm-b. */
export async function serveFromContainers(fixture: LabFixture): Promise<AsyncDisposable> {
  await using resources = new AsyncDisposableStack();
  for (const host of ["vm-a", "vm-b"]) {
    const { name } = resources.use(new Namespace(`manyaddr-pod-${host}`));
    const network = `sysctl -qw net.ipv4.ip_forward=1
      ip link add pod0 up type veth peer name eth0 netns ${name}
      ip address add 172.17.0.1/24 dev pod0
      ip -n ${name} address add 172.17.0.2/24 dev eth0
      ip -n ${name} link set eth0 up
      ip -n ${name} route add default via 172.17.0.1`;
    await fixture.exec(host, "sh", "-ec", network);
    const child = spawn("ip", ["netns", "exec", name, process.execPath, server, `container-${host}`], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    const ended = once(child, "exit");
    resources.defer(async () => {
      child.kill();
      await ended;
    });
    await Promise.race([once(child.stdout, "data"), ended]);
    const publish = `fib daddr type local tcp dport ${ports.echo} dnat to 172.17.0.2`;
    await fixture.nft(
      host,
      `table ip published { chain p { type nat hook prerouting priority dstnat; ${publish}; }; }`,
    );
  }
  return resources.move();
}
