/**
 * A lab in which a virtual machine replaces some hosts. The other hosts stay namespaces of this machine, so few programs
 * are emulated.
 */
import { readFileSync } from "node:fs";
import { expect, vi } from "vitest";
import { parse, stringify } from "yaml";
import { runCommand } from "../../../services/lab/command.ts";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import { hostScript, portLines, unplugLines } from "../../../services/lab/network-script.ts";
import type { Host } from "../../../services/lab/plan.ts";
import { killAllIn } from "../../../services/lab/process.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { clientAddress, LabFixture, publicAddress, until } from "../../system/lab-fixture.ts";
import { Machine, stepMs } from "./machine.ts";

export const patientCoordinator = {
  BATON_BOUNDS_PREPARING_MS: "120000",
  BATON_BOUNDS_ARMING_MS: "120000",
  BATON_LEASE_MS: "20000",
};
/** TCP repeats a packet after two minutes at the latest. */
const recoveryMs = 180_000;
export const eventually = { timeout: recoveryMs, interval: 5_000 };

export class LabMachine implements AsyncDisposable {
  readonly fixture: LabFixture;
  readonly machine: Machine;
  readonly client: Client;
  /** The host whose network is the machine's own. */
  readonly #own: string;

  private constructor(fixture: LabFixture, machine: Machine, own: string) {
    this.fixture = fixture;
    this.machine = machine;
    this.client = fixture.client();
    this.#own = own;
  }

  /** The machine becomes the host `own`, with systemd-networkd. The `nested` hosts become namespaces in the machine. */
  static async start(system: string, own: string, nested: readonly string[] = []): Promise<LabMachine> {
    await using cleanUp = new AsyncDisposableStack();
    const options = { mtu: 1600, clients: 2, family: "dual" } as const;
    const fixture = cleanUp.use(await LabFixture.start(`vm${process.pid}`, options, patientCoordinator));
    const hosts = [own, ...nested].map((name) => hostOf(fixture.lab, name));
    const namespace = fixture.lab.plan.fabricNamespace;
    await replaceByTaps(namespace, hosts);
    const cables = hosts.flatMap((host) => host.cables);
    const network = { namespace, cables };
    const machine = cleanUp.use(await Machine.boot({ system, clock: "real", network }));
    for (const host of hosts) {
      const device = `eth${cables.findIndex((cable) => host.cables.includes(cable))}`;
      await machine.run(host.name === own ? networkdScript(host) : namespaceScript(host, device));
    }
    cleanUp.move();
    return new LabMachine(fixture, machine, own);
  }

  /** Starts the packaged agent and the test server. A nested host gets a copy of the agent's unit. */
  async startInstance(host: string): Promise<void> {
    const place = host === this.#own ? "" : `NetworkNamespacePath=/run/netns/${host}`;
    const name = this.#agentName(host);
    const copy = `sed 's#baton/agent#baton/${name}#; s#^Nice=.*#&\\n${place}#' /lib/systemd/system/baton-agent.service`;
    await this.#configure(`agent-${host}`, name);
    await this.machine.run(`
${host === this.#own ? "" : `${copy} >/etc/systemd/system/baton-${name}.service`}
cat >/etc/systemd/system/server-${host}.service <<END
[Unit]
After=network.target
[Service]
ExecStart=sh -c 'sleep infinity | /usr/lib/baton/node/bin/node /usr/lib/baton/dist/services/lab/traffic/server.js ${host}'
${place}
[Install]
WantedBy=multi-user.target
END
systemctl enable --now server-${host} baton-agent-gate baton-${name}`);
  }

  /** Restarts an agent with more settings than the lab gives it. */
  async restartAgent(host: string, settings: object): Promise<void> {
    await this.#configure(`agent-${host}`, this.#agentName(host), settings);
    await this.machine.run(`systemctl restart baton-${this.#agentName(host)}`);
    await this.untilReady(host);
  }

  /** Runs a shell script in the network of a host that the machine replaces. */
  async runAt(host: string, script: string): Promise<string> {
    return await this.machine.run(`${this.#inside(host)} sh -e <<'SCRIPT'\n${script}\nSCRIPT`);
  }

  async startGateway(): Promise<void> {
    await this.#configure(`gateway-${this.#own}`, "gateway");
    await this.machine.run("systemctl enable --now baton-gateway-gate baton-gateway");
  }

  /** The answer of `/readyz`, with the HTTP status as its last line. */
  async readiness(host = this.#own): Promise<string> {
    const curl = `curl --silent --max-time 30 --write-out '\\n%{http_code}' http://127.0.0.1:9464/readyz`;
    return (await this.machine.attempt(`${this.#inside(host)} ${curl}`)).stdout;
  }

  async untilReady(host = this.#own): Promise<void> {
    await vi.waitFor(async () => expect(await this.readiness(host)).toMatch(/\n200$/), eventually);
  }

  /** Opens connections with small and with full-size packets, in both directions. */
  async open(group: string, to: string = publicAddress): Promise<void> {
    const common = { group, to, timeoutMs: recoveryMs };
    await this.client.open({ ...common, kind: "echo", count: 5, intervalMs: 500 });
    await this.client.open({ ...common, kind: "push", count: 3, intervalMs: 500 });
    await this.client.open({ ...common, kind: "upload", count: 1, bytesPerSecond: 30_000 });
    await this.client.open({ ...common, kind: "download", count: 1, bytesPerSecond: 30_000 });
  }

  /** Every connection of the group gets more bytes from the server, twice, because the first may have been on their way. */
  async expectAlive(group: string, server: string): Promise<void> {
    const records = async () => (await this.client.report({ group, records: true })).records;
    for (const round of [1, 2]) {
      const before = await records();
      expect(before).toHaveLength(10);
      await until(`the connections "${group}" to continue, round ${round}`, recoveryMs, async () => {
        const now = await records();
        expect(now.filter((record) => record.state !== "open" || record.server !== server)).toEqual([]);
        return now.every(({ bytes }, index) => bytes > (before[index]?.bytes ?? 0));
      });
    }
  }

  /** Starts a remap, and returns when it drains. Without connections it may have completed by then. */
  async remap(address: string, to: string, ...options: readonly string[]): Promise<RemapJson> {
    const result = await this.fixture.baton("remap", address, "--to", to, "--yes", "--linger", "1s", ...options);
    if (result.code !== 0) throw new Error(await this.fixture.explain(result));
    const { id } = result.json.at(-1) as RemapJson;
    return await this.fixture.follow(id, ({ phase }) => phase === "draining" || phase === "completed", recoveryMs);
  }

  async completed({ id }: RemapJson): Promise<RemapJson> {
    return await this.fixture.follow(id, ({ phase }) => phase === "completed", recoveryMs);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.machine[Symbol.asyncDispose]();
    await this.fixture[Symbol.asyncDispose]();
  }

  #agentName(host: string): string {
    return host === this.#own ? "agent" : `agent-${host}`;
  }

  #inside(host: string): string {
    return host === this.#own ? "" : `ip netns exec ${host}`;
  }

  /** Gives the machine the lab's configuration of a service, with the directories of the package. */
  async #configure(service: string, name: string, settings: object = {}): Promise<void> {
    const text = readFileSync(this.fixture.lab.directory.config(service), "utf8");
    const config = stringify({ ...parse(text), ...settings, stateDirectory: `/var/lib/baton/${name}` });
    await this.machine.run(`cat >/etc/baton/${name}.yaml <<'END'\n${config}END`);
  }
}

export async function replaceByTaps(fabric: string, hosts: readonly Host[]): Promise<void> {
  await killAllIn(
    hosts.map(({ namespace }) => namespace),
    AbortSignal.timeout(stepMs),
  );
  const taps = hosts
    .flatMap(({ cables }) => cables)
    .flatMap(({ port, mtu }) => [`tuntap add ${port} mode tap`, `link set ${port} mtu ${mtu}`]);
  for (const line of [...hosts.flatMap(unplugLines), ...taps, ...portLines(hosts)])
    await runCommand("ip", ["-n", fabric, ...line.split(" ")]);
}

/** The default route of a gateway leads to the client, which stands for the Internet. */
function networkdScript({ cables, defaultVia }: Host): string {
  const files = cables.map(
    ({ device, mtu, numbers }, index) => `cat >/etc/systemd/network/${device}.network <<END
[Match]
Name=${device}
[Link]
MTUBytes=${mtu}
[Network]
IPv6AcceptRA=no
IPv6DuplicateAddressDetection=0
${numbers.map(({ ipv4, ipv6 }) => `Address=${ipv4}/24\nAddress=${ipv6}/64`).join("\n")}
${index === 0 ? `Gateway=${defaultVia[0]?.ipv4 ?? clientAddress}` : ""}
${defaultVia.map(({ ipv6 }) => `Gateway=${ipv6}`).join("\n")}
END`,
  );
  return [...files, "systemctl restart systemd-networkd", "/lib/systemd/systemd-networkd-wait-online"].join("\n");
}

function namespaceScript(host: Host, device: string): string {
  return `ip netns add ${host.name}
ip link set ${device} netns ${host.name} name eth0 mtu ${host.cables[0]?.mtu}
ip netns exec ${host.name} sh <<'SCRIPT'
${hostScript(host)}
SCRIPT`;
}
