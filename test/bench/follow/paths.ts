/** The lab of the benchmark. Every path leads from client1 through gw1, which translates the address, to a server. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { runCommand } from "../../../services/lab/command.ts";
import { runBaton } from "../../../services/lab/demo/baton.ts";
import type { OpenLab } from "../../../services/lab/directory.ts";
import { createLab, hostOf, removeLab, serviceOf } from "../../../services/lab/lab.ts";
import { defaultOptions } from "../../../services/lab/options.ts";
import { stopService } from "../../../services/lab/services.ts";
import { repositoryRoot } from "../../check/files.ts";
import { until } from "../../system/lab-fixture.ts";
import type { Path } from "../cost/loads.ts";

const servers = {
  /** Holds the address until {@link Paths.remap}. */
  source: { host: "vm-a", address: "203.0.113.10", private: "10.77.0.11" },
  target: { host: "vm-b", address: "203.0.113.10", private: "10.77.0.112" },
  /** These two have no agent and no rules. */
  plain: { host: "vm-c", address: "203.0.113.13", private: "10.77.0.13" },
  control: { host: "vm-e", address: "203.0.113.15", private: "10.77.0.15" },
  /** An idle agent, with the second address of its device. */
  second: { host: "vm-f", address: "203.0.113.16", private: "10.77.0.116" },
} as const;

export type ServerName = keyof typeof servers;

const client = "client1";
/** The extra hop of the paths without baton. It has no agent and no rules. */
const router = { host: "vm-d", private: "10.77.0.14" } as const;
const withoutBaton = [servers.plain, servers.control];

const labName = "baton-bench";
const waitMs = 30_000;
/** Longer than any run, so that a UDP flow outlives the measurements of the others. */
const idleSeconds = 3_600;
const portsPerPeer = 50_000;

export class Paths implements AsyncDisposable {
  readonly #lab: OpenLab;
  readonly #signal: AbortSignal;

  private constructor(lab: OpenLab, signal: AbortSignal) {
    this.#lab = lab;
    this.#signal = signal;
  }

  static async open(say: (line: string) => void, signal: AbortSignal): Promise<Paths> {
    await removeLab(labName, signal);
    await using cleanUp = new AsyncDisposableStack();
    cleanUp.defer(remove);
    const lab = await createLab({ ...defaultOptions, name: labName, instances: 6, trackers: 1 }, say, signal);
    const paths = new Paths(lab, signal);
    await paths.#prepare();
    cleanUp.move();
    return paths;
  }

  to(name: ServerName, port: number): Path {
    const { host, ...addresses } = servers[name];
    return { name, client: this.#namespace(client), server: this.#namespace(host), ...addresses, port };
  }

  /** Moves the source's address to the target, and waits until that takes new UDP flows. */
  async remap(): Promise<void> {
    const { host, address } = servers.target;
    const policy = ["--channel", "direct", "--udp-idle", `${idleSeconds}s`];
    await this.#baton("remap", address, "--to", host, ...policy, "--yes", "--wait", "draining");
    await until("the switch to settle", waitMs, async () => {
      const rules = await this.#exec(host, "nft", "list", "ruleset");
      return rules.includes("@udp_settling") && !/set udp_settling[^}]*elements/.test(rules);
    });
  }

  /** Leads the paths without baton through the router, in both directions. The gateway's rules and routes stay the same. */
  async setExtraHop(hop: "on" | "off"): Promise<void> {
    for (const server of withoutBaton) {
      const next = hop === "on" ? router : server;
      const linkAddress = (await this.#exec(next.host, "cat", "/sys/class/net/eth0/address")).trim();
      await this.#exec("gw1", "ip", "neighbour", "replace", server.private, "dev", "eth1", "lladdr", linkAddress);
      await this.#exec(
        server.host,
        "ip",
        "route",
        "replace",
        "default",
        "via",
        hop === "on" ? router.private : "10.77.0.1",
      );
    }
  }

  /** Adds flows without traffic to the target's sets, because the sockets for so many would need gigabytes. */
  async followMore(flows: number): Promise<void> {
    const { host } = servers.target;
    const listing = JSON.parse(await this.#exec(host, "nft", "--json", "--terse", "list", "sets")) as {
      nftables: { set?: { family: string; name: string } }[];
    };
    const sets = listing.nftables.flatMap(({ set }) => (set?.name.startsWith("follow_") ? [set] : []));
    if (sets.length === 0) throw new Error(`${host} follows nobody`);
    const members = await this.#exec(host, "nft", "list", "sets", "inet");
    const [, own] = /set members_follow_p\d+ \{[^}]*elements = \{ (\S+)/.exec(members) ?? [];
    const flow = (n: number): string =>
      `${own} . 192.0.2.${1 + Math.floor(n / portsPerPeer)} . ${1_024 + (n % portsPerPeer)} . 443`;
    const elements = Array.from({ length: flows }, (_, n) => flow(n)).join(", ");
    const file = this.#lab.directory.config("flows.nft");
    await writeFile(
      file,
      sets.map(({ family, name }) => `add element ${family} baton ${name} { ${elements} }\n`),
    );
    await this.#exec(host, "nft", "--file", file);
  }

  /** Without the offload, the senders divide their data into packets of the MTU. */
  async setSegmentationOffload(offload: "on" | "off"): Promise<void> {
    for (const host of [client, ...[servers.source, ...withoutBaton].map((server) => server.host)])
      await this.#exec(host, "ethtool", "--offload", "eth0", "tso", offload, "gso", offload);
  }

  /** The packets that each extra hop has sent, by its host. */
  async sentByHops(): Promise<ReadonlyMap<string, number>> {
    const sent = async (host: string): Promise<[string, number]> => [
      host,
      Number(await this.#exec(host, "cat", "/sys/class/net/eth0/statistics/tx_packets")),
    ];
    return new Map(await Promise.all([servers.target.host, router.host].map(sent)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return remove();
  }

  async #prepare(): Promise<void> {
    for (const { address, host, private: own } of [...withoutBaton, servers.second])
      await this.#baton("addresses", "add", address, "--instance", host, "--private", own);
    for (const { host } of [...withoutBaton, router]) {
      await stopService(this.#lab, serviceOf(this.#lab, `agent-${host}`), this.#signal);
      const config = this.#lab.directory.config(`agent-${host}`);
      await this.#exec(host, join(repositoryRoot, "bin/baton"), "agent", "--config", config, "--cleanup");
      if ((await this.#exec(host, "nft", "list", "ruleset")).trim() !== "")
        throw new Error(`${host} still has nftables rules`);
    }
    for (const setting of ["ip_forward=1", "conf.all.send_redirects=0", "conf.eth0.send_redirects=0"])
      await this.#exec(router.host, "sysctl", "-qw", `net.ipv4.${setting}`);
    for (const setting of ["udp_timeout", "udp_timeout_stream"])
      await this.#exec(servers.source.host, "sysctl", "-qw", `net.netfilter.nf_conntrack_${setting}=${idleSeconds}`);
  }

  async #baton(...args: readonly string[]): Promise<void> {
    const { code, stderr } = await runBaton(this.#lab, args, { signal: this.#signal });
    if (code !== 0) throw new Error(`baton ${args.join(" ")}: ${stderr}`);
  }

  #namespace(host: string): string {
    return hostOf(this.#lab, host).namespace;
  }

  #exec(host: string, ...command: readonly string[]): Promise<string> {
    return runCommand("ip", ["netns", "exec", this.#namespace(host), ...command]);
  }
}

async function remove(): Promise<void> {
  await removeLab(labName, AbortSignal.timeout(waitMs));
}
