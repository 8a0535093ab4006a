import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { gateTableName } from "../../../src/host/dataplane/nft/boot-gate.ts";
import { fenceTableName } from "../../../src/host/dataplane/nft/fence-table.ts";
import { repositoryRoot } from "../../check/files.ts";

const folder = join(repositoryRoot, "packaging/systemd");
const units = readdirSync(folder).filter((name) => name.endsWith(".service"));
const text = (name: string): string => readFileSync(join(folder, name), "utf8");

describe("the systemd units", () => {
  it("are one for each service, a boot gate for agents and gateways, and three for a shutdown", () => {
    expect(units).toEqual([
      "baton-agent-gate.service",
      "baton-agent.service",
      "baton-coordinator.service",
      "baton-gateway-gate.service",
      "baton-gateway.service",
      "baton-keep-rules.service",
      "baton-nats.service",
      "baton-resume.service",
      "baton-shutdown.service",
      "baton-tracker.service",
    ]);
  });

  it("include no drop-in, which would change another program before baton is set up", () => {
    expect(readdirSync(folder).filter((name) => !/^baton-.*\.service$|\.(?:nft|sh)$/.test(name))).toEqual([]);
  });

  it.each(["agent", "gateway"])(
    "load the boot gate of the %s before the network is up, unless a state is already applied",
    (kind) => {
      const gate = text(`baton-${kind}-gate.service`);
      expect(gate).toContain("DefaultDependencies=no\n");
      expect(gate).toContain("Before=network-pre.target shutdown.target\n");
      expect(gate).toContain(`nft list table ${fenceTableName} >`);
      expect(gate).toContain(`ExecStart=/usr/sbin/nft -f /opt/baton/packaging/systemd/${kind}-gate.nft\n`);
      expect(text(`${kind}-gate.nft`)).toContain(`\ntable ${gateTableName} {`);
    },
  );

  it.each(["agent", "gateway"])(
    "start the %s after its boot gate, and restart it unless its configuration is invalid",
    (kind) => {
      const service = text(`baton-${kind}.service`);
      expect(service).toMatch(new RegExp(`^After=.*baton-${kind}-gate\\.service$`, "m"));
      expect(service).toMatch(/^Wants=.* baton-keep-rules\.service$/m);
      expect(service).toContain("Restart=always\n");
      expect(service).toContain("RestartPreventExitStatus=2\n");
    },
  );

  it("let a restart of the agent finish its stop before the programs that wait for it start anyway", () => {
    const seconds = (name: string) =>
      Number(new RegExp(`^${name}=(\\d+)s$`, "m").exec(text("baton-agent.service"))?.[1]);
    expect(seconds("JobRunningTimeoutSec")).toBeGreaterThan(seconds("TimeoutStopSec"));
  });

  it("let the agent see which modules for tunnels are installed", () => {
    expect(text("baton-agent.service")).not.toMatch(/^ProtectKernelModules=/m);
  });
});
