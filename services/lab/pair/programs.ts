/** The programs on each host of a pair: baton's agent, keepalived, and the application. */
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { stringify } from "yaml";
import { runCommand, tryCommand } from "../command.ts";
import { admin, healthPortOf } from "../config-files.ts";
import type { OpenLab } from "../directory.ts";
import type { Host } from "../plan.ts";
import { batonProgram, batonService, type ProgramKind } from "../program-kind.ts";
import { askReadiness } from "../readiness.ts";
import { serverProgram } from "../traffic/driver.ts";
import { ports } from "../traffic/protocol.ts";
import { addCommands, floatingAddresses, keepalivedConfig } from "./configuration.ts";

/** With the default of two minutes, `baton floating wait` would return that long after the last datagram. */
export const udpIdleMs = 5_000;

const agentFile = ({ directory }: OpenLab, { name }: Host): string => join(directory.data(name), "agent.yaml");

/** All hosts share the machine's /etc/baton, so baton's commands get another directory on each. */
export function hostEnvironment({ directory }: OpenLab, { name }: Host): NodeJS.ProcessEnv {
  return { BATON_DIRECTORY: directory.data(name) };
}

/** The arguments of `ip` that run a command of `baton floating` on the host. */
export function batonAt({ directory }: OpenLab, host: Host, args: readonly string[]): readonly string[] {
  return ["netns", "exec", host.namespace, batonProgram, ...args, "--directory", directory.data(host.name)];
}

export const floatingAgent: ProgramKind = {
  async configure(lab, _service, host) {
    for (const args of addCommands(lab.plan, host.name)) await runCommand("ip", batonAt(lab, host, args));
    appendFileSync(agentFile(lab, host), stringify({ admin, udpIdleMs }));
  },
  command: (lab, _service, host) => batonService("agent", agentFile(lab, host)),
  readiness: ({ namespace }) => askReadiness(namespace, healthPortOf("agent")),
};

/** In the kernel's lists of raw sockets, the protocol's number stands in place of the port. VRRP has 0x70. */
const vrrpSocket = /:0070 /;

export const keepalived: ProgramKind = {
  configure: ({ plan, directory }, { name, host }) =>
    writeFileSync(directory.config(name), keepalivedConfig(plan, host)),
  command({ directory }, { name, host }) {
    const pidFiles = ["keepalived.pid", "vrrp.pid"].map((file) => join(directory.data(host), file));
    // A killed keepalived leaves these files, and the next one would refuse to start while their numbers are in use.
    const script =
      'rm -f "$2" "$3"; exec keepalived --dont-fork --log-console --no-syslog --vrrp -f "$1" -p "$2" -r "$3"';
    return ["sh", "-c", script, "sh", directory.config(name), ...pidFiles];
  },
  async readiness({ namespace }) {
    const { stdout } = await tryCommand("ip", ["netns", "exec", namespace, "cat", "/proc/net/raw", "/proc/net/raw6"]);
    return vrrpSocket.test(stdout) ? { kind: "ready" } : { kind: "not-ready", reasons: ["it has no VRRP socket"] };
  },
};

/** It names the floating addresses, so that its datagrams come from them. The lab asks it on the loopback address. */
export const webServer: ProgramKind = {
  configure: () => undefined,
  command: ({ plan }, { host }) => [process.execPath, serverProgram, host, ...floatingAddresses(plan), "127.0.0.1"],
  readiness: ({ namespace }) => askReadiness(namespace, { port: ports.http, path: "/whoami" }),
};
