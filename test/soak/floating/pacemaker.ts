/** Corosync and Pacemaker on the hosts of a LAN. Each node has its own name, processes and directories. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import type { Lan } from "../../system/floating/lan.ts";
import { withinMs } from "../../system/floating/site.ts";
import { until } from "../../system/lab-fixture.ts";

const privateDirectories = "/run /dev/shm /tmp /etc/corosync /var/lib/corosync /var/lib/pacemaker /var/log";

export class Pacemaker implements AsyncDisposable {
  readonly #lan: Lan;
  readonly #nodes = new Map<string, ChildProcess>();
  #output = "";

  constructor(lan: Lan) {
    this.#lan = lan;
    for (const host of lan.hosts) {
      const unshare = ["unshare", "--mount", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child"];
      const command = ["--pdeathsig", "KILL", ...lan.inside(host), ...unshare, "sh", "-ec", nodeScript(lan, host)];
      const node = spawn("setpriv", command);
      for (const stream of [node.stdout, node.stderr]) stream.on("data", (piece) => (this.#output += piece));
      this.#nodes.set(host, node);
    }
  }

  /** Waits until all nodes are members. The nodes can't switch each other off, so fencing is disabled. */
  async untilOnline(): Promise<void> {
    await until("the nodes to start", withinMs, () =>
      this.#lan.hosts.every((host) => this.#output.includes(`${host} starts`)),
    );
    const online = `Online: [ ${this.#lan.hosts.join(" ")} ]`;
    await until("Pacemaker's nodes", 3 * withinMs, async () =>
      (await this.#run("crm_mon", "-1")).stdout.includes(online),
    ).catch((error: Error) => Promise.reject(new Error(`${error.message}\n${this.#output}`)));
    await this.command("crm_attribute", "--name", "stonith-enabled", "--update", "false");
  }

  /** Runs one of Pacemaker's commands on the first node. Throws if it fails. */
  async command(...command: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.#run(...command);
    if (code !== 0) throw new Error(`${command.join(" ")}: ${stdout}${stderr}`);
    return stdout;
  }

  /** All processes of a node end with its first one. */
  async [Symbol.asyncDispose](): Promise<void> {
    const running = [...this.#nodes.values()].filter((node) => node.kill("SIGKILL"));
    await Promise.all(running.map((node) => once(node, "close")));
  }

  /** Runs the command that follows on the first node. */
  get prefix(): string[] {
    const [host = ""] = this.#lan.hosts;
    const own = `/proc/${this.#nodes.get(host)?.pid}/ns`;
    const enter = [`--mount=${own}/mnt`, `--uts=${own}/uts`, `--ipc=${own}/ipc`, `--pid=${own}/pid_for_children`];
    return ["nsenter", ...enter];
  }

  #run(...command: string[]) {
    return this.#lan.run(this.#lan.hosts[0] ?? "", ...this.prefix, ...command);
  }
}

function nodeScript(lan: Lan, host: string): string {
  return `hostname ${host}
cd /
for directory in ${privateDirectories}; do mount -t tmpfs tmpfs $directory; done
install -d -o hacluster -g haclient /var/log/pacemaker /var/lib/pacemaker/cib /var/lib/pacemaker/pengine /var/lib/pacemaker/cores
mkdir /run/resource-agents
cat >/etc/corosync/corosync.conf <<END
${corosyncConfig(lan)}
END
echo ${host} starts
corosync -f &
until corosync-cfgtool -s >/dev/null 2>&1; do sleep 0.2; done
pacemakerd &
wait`;
}

/** Corosync must not take a real-time priority or another control group on the machine that runs the tests. */
function corosyncConfig(lan: Lan): string {
  const section = (name: string, ...lines: string[]) => [`${name} {`, ...lines, "}"].join("\n");
  const nodes = lan.hosts.map((host, index) =>
    section("node", `name: ${host}`, `nodeid: ${index + 1}`, `ring0_addr: ${lan.own(host)}`),
  );
  return [
    section("totem", "version: 2", "cluster_name: pair", "crypto_cipher: none", "crypto_hash: none", "token: 10000"),
    section("system", "sched_rr: no", "move_to_root_cgroup: no"),
    section("logging", "to_stderr: yes", "to_syslog: no"),
    section("quorum", "provider: corosync_votequorum", "two_node: 1"),
    section("nodelist", ...nodes),
  ].join("\n");
}
