import { hostOf } from "../../../services/lab/lab.ts";
import { type Initialized, TypedCluster } from "../../system/secure/typed-cluster.ts";
import { patientCoordinator, replaceByTaps } from "./lab-machine.ts";
import type { Machine, MachinePlan } from "./machine.ts";

/** Starts a program in the background, and waits for a line of its output. */
const started = (name: string, command: string, line: string) => `(${command}) >/tmp/${name} 2>&1 &
until grep -qs '${line}' /tmp/${name}; do kill -0 $! || { cat /tmp/${name}; exit 1; }; sleep 1; done`;
export const startAgent = started("agent", "baton agent --config /etc/baton/agent.yaml", "agent started");
export const startServer = (args: string) =>
  started(
    "server",
    `sleep 1d | /usr/lib/baton/node/bin/node /usr/lib/baton/dist/services/lab/traffic/server.js ${args}`,
    "ready",
  );
export const connect = (own: string, router: string) => `sysctl -w net.ipv4.conf.all.rp_filter=1
ip address add ${own}/24 dev eth0; ip link set eth0 up; ip route add default via ${router}`;

export const showingLog = (machine: Machine): AsyncDisposable => ({
  [Symbol.asyncDispose]: async () =>
    void process.stdout.write(
      (await machine.attempt("tail -n 20 /tmp/agent || journalctl --lines 20 --unit baton-agent")).stdout,
    ),
});

/** Moves an address to the machine and back, under connections. `afterJoin`: a script that returns when the agent runs. */
export async function remapOnLan(
  boot: (network: NonNullable<MachinePlan["network"]>) => Promise<Machine>,
  afterJoin: string,
): Promise<void> {
  const address = "10.77.0.100";
  await using cluster = await TypedCluster.create({ name: "baton-t-vmlan", controlHosts: 0, edge: "lan" });
  const [host, namespace] = [hostOf(cluster.lab, "vm-b"), cluster.lab.plan.fabricNamespace];
  await replaceByTaps(namespace, [host]);
  await using machine = await boot({ namespace, cables: host.cables });
  await using _log = showingLog(machine);
  const first = await cluster.done<Initialized>("vm-a", [
    "init",
    "--agent",
    "--agents",
    "vm-b",
    "--directory",
    cluster.at("vm-a"),
  ]);
  cluster.start("vm-a", first, { env: patientCoordinator });
  await cluster.eventually("vm-a", ["addresses", "add", address, "--instance", "vm-a", "--edge", "lan"]);
  await machine.run(
    [connect(cluster.address("vm-b"), "10.77.0.1"), first.joins[0]?.command, afterJoin, startServer("vm-b")].join("\n"),
  );
  for (const [source, target] of [
    ["vm-a", "vm-b"],
    ["vm-b", "vm-a"],
  ] as const) {
    await cluster.connect(source, address);
    await cluster.eventually("vm-a", ["remap", address, "--to", target, "--dry-run"]);
    await cluster.done("vm-a", ["remap", address, "--to", target, "--yes", "--wait", "draining"]);
    await cluster.expectAlive(source, source);
  }
  await cluster.expectAlive("vm-a", "vm-a");
}
