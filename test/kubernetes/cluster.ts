/** Starts the test cluster with the scripts in the folder `cluster`, and runs commands in it. */
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { repositoryRoot } from "../check/files.ts";
import { until } from "../system/lab-fixture.ts";

export const nodeNames = ["n1", "n2", "n3"] as const;
export type NodeName = (typeof nodeNames)[number];
export type ProxyMode = "iptables" | "nftables";

/** For anything that the cluster does, on a busy machine. */
export const patienceMs = 180_000;
const home = "/run/cluster";
const environment = { HOME: home, PATH: `${home}/bin:/usr/sbin:/usr/bin:/sbin:/bin` };
const script = (name: string): string => join(import.meta.dirname, "cluster", name);

/** Prints the reasons if not. */
export function canRunCluster(): boolean {
  return spawnSync("sh", [script("check")], { stdio: "inherit" }).status === 0;
}

export function eventually(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  return until(what, patienceMs, condition);
}

export class Cluster implements AsyncDisposable {
  readonly #pid: string;
  readonly #logs: string;
  readonly #end: () => Promise<unknown>;
  #keepsLogs = false;

  private constructor(pid: string, logs: string, end: () => Promise<unknown>) {
    this.#pid = pid;
    this.#logs = logs;
    this.#end = end;
  }

  /** Resolves when the API answers. The nodes join later. */
  static async start(mode: ProxyMode): Promise<Cluster> {
    const logs = mkdtempSync(join(tmpdir(), "baton-t-kubernetes-"));
    const child = spawn("sh", [script("run"), mode, logs], { stdio: ["pipe", "pipe", "inherit"] });
    const exited = once(child, "exit");
    for await (const pid of createInterface({ input: child.stdout }))
      return new Cluster(pid, logs, () => {
        child.stdin.end();
        return exited;
      });
    throw new Error(`the cluster did not start: its logs are in ${logs}`);
  }

  /** The path by which this process reaches a file of the control plane. */
  file(name: string): string {
    return join(`/proc/${this.#pid}/root`, home, name);
  }

  networkOf(host: NodeName | "client"): string {
    return this.file(`../netns/${host}`);
  }

  async networkOfPod(node: NodeName, address: string): Promise<string> {
    const search = `for path in /run/netns/*; do if nsenter --net=$path ip address | grep -qF " ${address}/"; then echo $path; fi; done`;
    return `${this.#processOf(node)}/root${await this.on(node, search)}`;
  }

  /** Runs a script on the router, in the checkout, with kubectl and helm. */
  sh(text: string, input = ""): Promise<string> {
    return runIn(`/proc/${this.#pid}`, text, input);
  }

  on(node: NodeName, text: string): Promise<string> {
    return runIn(this.#processOf(node), text, "");
  }

  onAll(text: string): Promise<string[]> {
    return Promise.all(nodeNames.map((node) => this.on(node, text)));
  }

  async apply(items: readonly object[], options = ""): Promise<void> {
    const list = JSON.stringify({ apiVersion: "v1", kind: "List", items });
    await this.sh(`kubectl apply --server-side --validate=false ${options} --filename -`, list);
  }

  async unplug(node: NodeName): Promise<AsyncDisposable> {
    await this.sh(`ip link set to-${node} nomaster`);
    return this.later(`ip link set to-${node} master lan`);
  }

  async killApiServer(): Promise<AsyncDisposable> {
    await this.sh("touch ~/api.off; kill -KILL $(cat ~/api.pid)");
    return this.later("rm ~/api.off; until kubectl get --raw /readyz; do sleep 1; done");
  }

  /** Runs the script at the disposal. */
  later(text: string): AsyncDisposable {
    return { [Symbol.asyncDispose]: async () => void (await this.sh(text)) };
  }

  /** Adds the present state to the logs, and lets them outlast the cluster. */
  async keepLogs(): Promise<void> {
    this.#keepsLogs = true;
    const folder = mkdtempSync(join(this.#logs, "failure-"));
    console.error(`The cluster's logs are in ${this.#logs}, and its state in ${folder}`);
    await Promise.allSettled([
      this.sh(`kubectl get nodes,pods,leases,events --all-namespaces --output yaml >'${folder}/objects.yaml'`),
      this.onAll(`cp -r /var/log/pods '${folder}'; { nft list ruleset; conntrack -L; } >'${folder}'/$(hostname).txt`),
    ]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#end();
    if (!this.#keepsLogs) rmSync(this.#logs, { recursive: true });
  }

  #processOf(node: NodeName): string {
    return `/proc/${this.#pid}/root/proc/${readFileSync(this.file(`${node}.pid`), "utf8").trim()}`;
  }
}

/** `process`: the directory in /proc of a process whose namespaces the script gets. */
async function runIn(process: string, text: string, input: string): Promise<string> {
  const namespaces = [
    `--mount=${process}/ns/mnt`,
    ...["net", "pid", "uts"].map((kind) => `--${kind}=${process}/ns/${kind}`),
  ];
  const options = { env: environment, timeout: patienceMs, maxBuffer: 64 * 1024 * 1024 };
  const command = ["sh", "-ec", `cd "$0"; ${text}`, repositoryRoot];
  const running = promisify(execFile)("nsenter", [...namespaces, ...command], options);
  // The exit code reports a command that has ended early.
  running.child.stdin?.on("error", () => undefined).end(input);
  return (await running).stdout.trim();
}
