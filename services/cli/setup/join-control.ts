/** `baton join` with the token of a control host: sets up a coordinator, a tracker and a NATS server. */

import { rmSync, writeFileSync } from "node:fs";
import { type ControlToken, controlRole } from "../../../src/cluster/authority/control-token.ts";
import { Identity, writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { natsConfiguration } from "../../../src/cluster/authority/nats-configuration.ts";
import { natsProgram, natsUpgradeAdvice } from "../../../src/cluster/bus/nats-program.ts";
import { keepsCopiesEqual, replicationVersionMin } from "../../../src/cluster/bus/nats-version.ts";
import { ControlClient } from "../../../src/cluster/rpc/client/control-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { admissionOf } from "../../../src/coordinator/control-hosts/admission.ts";
import {
  createHostKeys,
  type HostKeys,
  keysFileBeside,
  publicPartOf,
  writeHostKeys,
} from "../../../src/coordinator/control-hosts/host-keys.ts";
import { writeServerFiles } from "../../../src/coordinator/control-hosts/local-server.ts";
import {
  type ControlPlan,
  type HostDescription,
  planSchema,
  serverOf,
} from "../../../src/coordinator/control-hosts/plan.ts";
import { planKey } from "../../../src/coordinator/control-hosts/plan-log.ts";
import { savedStoreBeside } from "../../../src/coordinator/control-hosts/saved-store.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { replaceDurableFile } from "../../../src/runtime/durable-file.ts";
import { formatEndpoint } from "../../../src/runtime/endpoint.ts";
import { retry } from "../../../src/runtime/retry.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import {
  authorityFileOf,
  configFile,
  draftedText,
  type HostFiles,
  natsFiles,
  prepareFiles,
  startServices,
  writeService,
} from "./host-files.ts";
import { inheritHosting } from "./hosting.ts";
import {
  admit,
  checkHostingOption,
  checkName,
  configurationOf,
  fabricFacts,
  type JoinedHost,
  type JoinOptions,
  JoinRefused,
  writeAuthority,
} from "./join.ts";
import { endAttempt } from "./join-attempt.ts";
import { natsCommand, natsConfFile, natsConfText } from "./nats-server.ts";
import { expectClusterOfToken } from "./one-cluster.ts";

const attemptsMax = 20;
const pauseMaxMs = 4_000;

export async function joinControlHost(options: JoinOptions, token: ControlToken): Promise<JoinedHost> {
  const { files, nowMs } = options;
  checkHostingOption(options, controlRole);
  await expectClusterOfToken(options, token.coordinator, ["coordinator", "tracker"]);
  checkNatsProgram();
  for (const role of ["coordinator", "tracker"] as const)
    checkName(files, role, token[role].name, token.name, controlRole);
  prepareFiles(files);
  const coordinator = await patiently(() => admit(options, token.coordinator), options.signal);
  const tracker = await patiently(() => admit(options, token.tracker), options.signal);
  const { facts, address } = fabricFacts(options, coordinator.settings);
  const keys = await createHostKeys(address, nowMs);
  const plan = await enrol(options, new Identity(coordinator.identity), describe(token, address, keys));
  const authority = await writeAuthority(files, coordinator.answer, true, nowMs);
  for (const [role, admitted, added] of [
    ["coordinator", coordinator, { authority }],
    ["tracker", tracker, {}],
  ] as const) {
    const { draft, settings } = configurationOf(role, admitted, options);
    // A host that joins again still has the endpoints from before its removal.
    writeService(files, role, { identity: admitted.identity, draft, settings, added: { ...settings, ...added } });
    if (admitted.settings.hosting) inheritHosting(files, role);
  }
  replaceDurableFile(natsConfFile(files), natsConfText(files, draftedText("nats", facts, { name: token.name })));
  writeControlFiles(files, plan, keys);
  for (const role of ["coordinator", "tracker"] as const) endAttempt(files, role);
  const commands = {
    nats: natsCommand(files),
    coordinator: `baton coordinator --config ${configFile(files, "coordinator")}`,
    tracker: `baton tracker --config ${configFile(files, "tracker")}`,
  };
  return {
    role: controlRole,
    name: token.name,
    cluster: coordinator.answer.cluster,
    started: startServices(files, commands),
  };
}

/** Checked before the token is used up. */
function checkNatsProgram(): void {
  const program = natsProgram();
  if (program !== undefined && keepsCopiesEqual(program.version)) return;
  throw new CommandFailed(
    exitCodes.failed,
    `a control host needs nats-server ${replicationVersionMin} or newer, and this host has ${program?.version ?? "none"}`,
    `${natsUpgradeAdvice}. Then run this command again`,
  );
}

function describe({ name, coordinator, tracker }: ControlToken, address: string, keys: HostKeys): HostDescription {
  const at = (port: number): string => formatEndpoint(address, port);
  return {
    ...{ name, address, coordinator: coordinator.name, tracker: tracker.name },
    endpoints: {
      coordinator: at(ports.coordinator),
      tracker: at(ports.tracker),
      nats: at(ports.nats),
      seeds: [at(ports.gossip), at(ports.trackerGossip)],
    },
    ...publicPartOf(keys),
  };
}

async function enrol(
  { endpoint, signal }: JoinOptions,
  identity: Identity,
  host: HostDescription,
): Promise<ControlPlan> {
  using client = new ControlClient({ endpoints: [endpoint], identity, signal });
  return planSchema.parse(JSON.parse(await patiently(() => client.enrol(JSON.stringify(host)), signal)));
}

/** Another host may change the plan at the same moment, or move the store. */
function patiently<T>(step: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const onError = (error: unknown): void => {
    const isRefusal = error instanceof CallFailed || error instanceof JoinRefused;
    if (!isRefusal || (error instanceof CallFailed ? error.received : error).code !== "STORE_UNAVAILABLE") throw error;
  };
  return retry(step, { signal, initialMs: pauseMaxMs / 8, maxMs: pauseMaxMs, attempts: attemptsMax, onError });
}

/** The server admits only control hosts until its coordinator has read the members. */
function writeControlFiles(files: HostFiles, plan: ControlPlan, keys: HostKeys): void {
  const host = plan.hosts.find(({ routeCertificate }) => routeCertificate === keys.route.certificate);
  const setting = host && serverOf(plan, host);
  if (host === undefined || setting === undefined) throw new Error("this host was removed while it joined");
  const authorityFile = authorityFileOf(files);
  rmSync(savedStoreBeside(authorityFile), { recursive: true, force: true });
  writeHostKeys(keysFileBeside(authorityFile), keys);
  writeSecretFile(`${authorityFile}.records`, `${JSON.stringify({ [planKey(plan)]: JSON.stringify(plan) })}\n`);
  const {
    tls,
    setting: { natsUsersFile },
  } = natsFiles(files);
  const { hostUsers, systemKeys } = admissionOf(plan, setting);
  writeFileSync(natsUsersFile, natsConfiguration(hostUsers, "refused", tls, systemKeys));
  writeServerFiles(natsConfFile(files), { host, keys, setting });
}
