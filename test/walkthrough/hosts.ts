/** Runs a walkthrough on fresh Debian hosts: containers with systemd, in the network of a lab that has no services. */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { onTestFinished } from "vitest";
import { createLabDirectory, labDirectory } from "../../services/lab/directory.ts";
import { removeLab } from "../../services/lab/lab.ts";
import { buildNetwork } from "../../services/lab/network.ts";
import { defaultOptions, type LabOptions } from "../../services/lab/options.ts";
import { type Host, planLab } from "../../services/lab/plan.ts";
import { retry, run, type Step } from "./step.ts";
import { Terminal } from "./terminal.ts";

const removeTimeoutMs = 60_000;

interface Files {
  /** The files of Debian. */
  readonly root: string;
  /** The working directory of all hosts. */
  readonly share: string;
  /** Appears as /opt/baton. */
  readonly checkout?: string;
}

export async function performOnHosts(
  files: Files,
  steps: readonly Step[],
  options: Partial<LabOptions> = {},
): Promise<void> {
  const { name = "baton-t-hosts" } = options;
  const remove = async () => void (await removeLab(name, AbortSignal.timeout(removeTimeoutMs)));
  await remove();
  onTestFinished(remove);
  const plan = planLab({ ...defaultOptions, coordinators: 3, ...options, name });
  createLabDirectory(labDirectory(name), plan.options);
  await buildNetwork(plan, labDirectory(name));

  const terminals = new Map<Host, Terminal>();
  for (const step of steps) {
    const host = plan.hosts.find((each) => each.name === step.host);
    if (host === undefined) throw new Error(`the lab has no host ${step.host} for: ${step.command}`);
    const terminal = terminals.get(host) ?? (await boot(files, host));
    terminals.set(host, terminal);
    await terminal.perform(step);
  }
}

/** The files of a Debian with systemd and these further packages. Later runs use them again. */
export async function debianWith(name: string, suite: string, further: string): Promise<string> {
  const root = `/var/tmp/baton-debian/${name}-${suite}`;
  if (existsSync(root)) return root;
  const fresh = `${root}.new`;
  rmSync(fresh, { recursive: true, force: true });
  mkdirSync(fresh, { recursive: true });
  const packages = `--include=systemd-sysv,dbus,netbase,libatomic1,iproute2,iputils-ping,nftables,${further}`;
  const options = ["--quiet", "--variant=apt", "--dpkgopt=force-unsafe-io", packages];
  await promisify(execFile)("unshare", ["--mount", "mmdebstrap", ...options, suite, fresh]);
  renameSync(fresh, root);
  return root;
}

export async function boot(files: Files, host: Pick<Host, "name" | "namespace">): Promise<Terminal> {
  return (await bootContainer(files, host)).terminal;
}

export interface Container {
  /** Of the first boot. */
  readonly terminal: Terminal;
  logIn(): Promise<Terminal>;
  /** A container stays off after a reboot, too. */
  isOff(): boolean;
  bootAgain(): Promise<void>;
}

export async function bootContainer(
  { root, share, checkout = "" }: Files,
  host: Pick<Host, "name" | "namespace">,
): Promise<Container> {
  const script = [join(import.meta.dirname, "boot.sh"), root, share, host.namespace, host.name, checkout];
  const container = spawn("unshare", ["--mount", "sh", ...script], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(container, "exit");
  onTestFinished(async () => {
    container.stdin.end();
    await ended;
  });
  const lines = createInterface({ input: container.stdout })[Symbol.asyncIterator]();
  const nextPid = async (): Promise<string> => {
    const { done, value } = await lines.next();
    if (done) throw new Error(`${host.name} does not boot`);
    return value;
  };
  let pid = await nextPid();
  const logIn = async (): Promise<Terminal> => {
    const environment = ["env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin"];
    const terminal = new Terminal(["nsenter", "--all", "--target", pid, ...environment]);
    onTestFinished(() => terminal[Symbol.asyncDispose]());
    await terminal.perform(retry("systemctl is-active multi-user.target && cd /share"));
    return terminal;
  };
  const terminal = await logIn();
  // The lab has loaded the rules of the gate units, which a fresh host does not have.
  await terminal.perform(run("nft flush ruleset"));
  return {
    terminal,
    logIn,
    isOff: () => !existsSync(`/proc/${pid}`),
    async bootAgain() {
      container.stdin.write("\n");
      pid = await nextPid();
    },
  };
}
