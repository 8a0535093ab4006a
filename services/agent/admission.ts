/**
 * Keeps an agent on a copy of another host's disk from acting as that host (SPEC F6). Until a leader gives it the name, it
 * applies no saved state, claims no address, publishes nothing, and does not join the gossip.
 */
import { randomBytes } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { AgentConfig } from "../../src/agent/config.ts";
import { DeviceReport } from "../../src/agent/device-report.ts";
import { hostFileIn, readHostFile, writeHostFile } from "../../src/agent/host-file.ts";
import type { KernelState } from "../../src/agent/kernel/kernel-state.ts";
import { adoptIdentity, keepIdentity } from "../../src/cluster/rpc/client/identity-keeper.ts";
import { NodeClient } from "../../src/cluster/rpc/client/node-client.ts";
import { liveEndpoints } from "../../src/cluster/rpc/known-endpoints.ts";
import { describeHost, hostOf, isSameHost, presentAddresses } from "../../src/core/inventory/host.ts";
import type { NodeHello } from "../../src/core/node/status.ts";
import { networkIdentity } from "../../src/host/kernel/network-identity.ts";
import { notifyReady } from "../../src/host/kernel/systemd-notify.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { version } from "../../src/runtime/version.ts";
import { stateCodec } from "./assembly.ts";

export interface AdmissionParts {
  readonly config: AgentConfig;
  readonly kernel: Pick<KernelState, "devices" | "channels">;
  /** Called with the reason if the agent has to wait. */
  readonly onWait: (reason: string) => void;
  readonly log: Logger;
}

/** A network card may appear after the agent has started. */
const lookMs = 500;

/** Resolves at once on the host that has last used the state directory. False: the signal has aborted. */
export async function awaitAdmission(parts: AdmissionParts, signal: AbortSignal): Promise<boolean> {
  const { config, kernel, log } = parts;
  const { stateDirectory, privateAddresses } = config;
  const saved = await readHostFile(stateDirectory);
  const identity = networkIdentity();
  const isAtHome = (): boolean =>
    saved === undefined || saved.kernel === identity || isSameHost(saved, { devices: kernel.devices() });
  if (saved !== undefined && !isAtHome()) {
    const owner = describeHost(saved, hostOf({ devices: kernel.devices(), privateAddresses }));
    const reason = `${stateDirectory} was last used on ${owner}, so this agent does nothing until a leader gives it the name ${config.name}. If no coordinator runs and that host is gone, delete ${hostFileIn(stateDirectory)} and restart the agent`;
    log.warn(reason);
    parts.onWait(reason);
    // keepalived and other services wait for this unit.
    await notifyReady(log);
    await askLeader(parts, isAtHome, signal);
    if (signal.aborted) return false;
  }
  const report = { devices: kernel.devices(), privateAddresses };
  const host = { kernel: identity, ...hostOf(report) };
  // After a reboot, the rules must not wait for the disk.
  if (presentAddresses(report).length > 0 && !isDeepStrictEqual(host, saved))
    void writeHostFile(stateDirectory, host).catch((error: unknown) =>
      log.warn({ error }, "could not note on which host this agent runs"),
    );
  return true;
}

/** Resolves when a leader has accepted this host, when it has turned out to be the known one, or when the signal aborts. */
async function askLeader(parts: AdmissionParts, isAtHome: () => boolean, outer: AbortSignal): Promise<void> {
  const { config, log } = parts;
  adoptIdentity({ file: config.identity, listen: [], log });
  const done = new AbortController();
  const signal = AbortSignal.any([outer, done.signal]);
  const boot = randomBytes(16).toString("hex");
  await using _client = new NodeClient({
    endpoints: liveEndpoints("coordinators", config.coordinators),
    codec: stateCodec,
    hello: () => helloOf(parts, boot),
    onAdmission: (isAdmitted) => isAdmitted && done.abort(),
    onEvent: (event) => log.info(event, "coordinator connection event"),
  });
  const look = async (): Promise<void> => {
    while (!signal.aborted && !isAtHome()) await systemClock.sleep(lookMs, signal).catch(() => undefined);
    done.abort();
  };
  await Promise.all([look(), keepIdentity({ log, known: () => config.coordinators }, signal)]);
}

/** The whole agent connects again a moment after its admission, and tells the rest. */
function helloOf({ config, kernel }: AdmissionParts, boot: string): NodeHello {
  return {
    name: config.name,
    kind: "agent",
    boot,
    version,
    kernel: networkIdentity(),
    devices: new DeviceReport(() => kernel.devices(), config).forHello(),
    privateAddresses: config.privateAddresses,
    channels: kernel.channels(),
    publicMtu: 0,
  };
}
