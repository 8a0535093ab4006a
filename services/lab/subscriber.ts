/** Lets programs outside the lab's network read its NATS streams, through a relay for each server at a loopback port. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { fileURLToPath } from "node:url";
import { ports } from "../../src/core/api/ports.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { siblingModule } from "../../src/runtime/installation.ts";
import { natsClient, subscriberName } from "./config-files.ts";
import type { OpenLab } from "./directory.ts";
import { type Host, hostsOf } from "./plan.ts";
import { identify, type ProcessIdentity, readProcessFile, stateOf } from "./process.ts";

export type SubscriberEnvironment = Readonly<Record<"BATON_NATS_SERVERS", string>> &
  Readonly<Partial<Record<"BATON_IDENTITY", string>>>;

interface Relay extends ProcessIdentity {
  readonly endpoint: string;
}

const relayStartMs = 60_000;

/** Starts the relays that don't run. They end with their hosts. */
export async function subscriberEnvironment(lab: OpenLab, signal: AbortSignal): Promise<SubscriberEnvironment> {
  const relays = await Promise.all(
    hostsOf(lab.plan, "nats").map(async (host) => runningRelay(lab, host) ?? (await startRelay(lab, host, signal))),
  );
  const identity = lab.directory.identity(subscriberName);
  return {
    BATON_NATS_SERVERS: relays.map(({ endpoint }) => endpoint).join(","),
    ...(existsSync(identity) && { BATON_IDENTITY: identity }),
  };
}

/** For commands on the lab's hosts, which can't reach the relays. */
export function withoutRelays(lab: OpenLab, env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const relays = hostsOf(lab.plan, "nats").map((host) => runningRelay(lab, host)?.endpoint);
  if (env["BATON_NATS_SERVERS"] !== relays.join(",")) return env;
  return { ...env, BATON_NATS_SERVERS: natsClient(lab.plan).servers.join(",") };
}

function relayFile({ directory }: OpenLab, host: Host): string {
  return directory.processFile(`relay-${host.name}`);
}

function runningRelay(lab: OpenLab, host: Host): Relay | undefined {
  const relay = readProcessFile(relayFile(lab, host)) as Relay | undefined;
  return relay !== undefined && stateOf(relay) !== "gone" ? relay : undefined;
}

/** A socket stays in the namespace in which it was created, so the relay listens here and connects there. */
async function startRelay(lab: OpenLab, host: Host, signal: AbortSignal): Promise<Relay> {
  await using listener = createServer();
  await once(listener.listen(0, "127.0.0.1"), "listening");
  const script = fileURLToPath(siblingModule("nats-relay", import.meta.url));
  const command = ["netns", "exec", host.namespace, process.execPath, script, String(ports.nats)];
  const child = spawn("ip", command, { stdio: ["ignore", "ignore", "ignore", "ipc"], detached: true, cwd: "/" });
  child.send("", listener);
  await once(child, "message", { signal: systemClock.timeout(relayStartMs, signal) });
  child.disconnect();
  child.unref();
  const endpoint = `127.0.0.1:${(listener.address() as AddressInfo).port}`;
  const relay = { ...identify(child, `the relay to ${host.name} did not start`), endpoint };
  writeFileSync(relayFile(lab, host), `${JSON.stringify(relay)}\n`);
  return relay;
}
