/** Checks that the agent's unit may run OpenSSH. Only hosts with `sshTunnels` get these rights. */
import { spawnSync } from "node:child_process";
import type { CheckResult } from "./check.ts";

const directory = "/etc/systemd/system/baton-agent.service.d";
const settings = [
  "[Service]",
  "PrivateDevices=no",
  "NoNewPrivileges=no",
  "CapabilityBoundingSet=CAP_SETUID CAP_SETGID CAP_SYS_CHROOT CAP_KILL CAP_CHOWN CAP_DAC_OVERRIDE CAP_AUDIT_WRITE",
  "KillMode=process",
];

export function checkSshUnit(): CheckResult[] {
  const { stdout } = spawnSync("systemctl", ["show", "--value", "--property=PrivateDevices", "baton-agent"], {
    encoding: "utf8",
  });
  if (stdout?.trim() !== "yes") return [];
  const next = [
    `mkdir -p ${directory}`,
    `printf '%s\\n' ${settings.map((line) => `'${line}'`).join(" ")} >${directory}/ssh.conf`,
    "systemctl daemon-reload",
    "systemctl try-restart baton-agent",
  ].join(" && ");
  const found = "sshTunnels is set, but baton-agent.service may not run OpenSSH";
  return [{ name: "ssh channels", state: "failed", found, next, fixes: [next] }];
}
