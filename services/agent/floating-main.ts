/** The process of an agent for floating addresses. When it exits, its rules stay in the kernel. */

import { AddressStateFiles } from "../../src/floating/address-state.ts";
import { openAgentParts } from "../../src/floating/agent-parts.ts";
import { type FloatingConfig, floatingConfigSchema } from "../../src/floating/config.ts";
import { FloatingAgent } from "../../src/floating/floating-agent.ts";
import { removeFloating, sysctlFile } from "../../src/floating/removal.ts";
import { configFileSource } from "../../src/floating/sources/config-file.ts";
import { DrainHook } from "../../src/host/hooks/drain-hook.ts";
import { claimHost, explainKernelError, requireRewriting } from "../../src/host/kernel/host-claim.ts";
import { SavedSysctls } from "../../src/host/kernel/sysctl.ts";
import { notifyReady } from "../../src/host/kernel/systemd-notify.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { loadConfig, printConfig } from "../../src/runtime/config.ts";
import { FileMirror } from "../../src/runtime/file-mirror.ts";
import { createLog, type Logger } from "../../src/runtime/log.ts";
import { isAbort } from "../../src/runtime/retry.ts";
import { prepareStateDirectory } from "../../src/runtime/state-file.ts";
import { warnBeforeCleanup } from "./cleanup-warnings.ts";
import { awaitPeers } from "./floating-start.ts";
import { agentFolders } from "./mirrored-folders.ts";
import type { RunOptions } from "./run-options.ts";

export async function run(options: RunOptions): Promise<number> {
  const loaded = loadConfig(floatingConfigSchema, options.configFile, process.env);
  if (!loaded.ok) {
    for (const error of loaded.errors) process.stderr.write(`${error}\n`);
    return 2;
  }
  const config = loaded.value;
  if (options.printConfig) {
    process.stdout.write(printConfig(floatingConfigSchema, config));
    return 0;
  }
  const log = createLog({ service: "agent", name: config.name, level: config.log.level });
  try {
    await using _claim = await claimHost(`agent ${config.name}`);
    if (options.cleanup !== true) requireRewriting();
    prepareStateDirectory(config.stateDirectory);
    const onLost = (message: string): void => log.error(message);
    if (options.cleanup !== true)
      return await serve(config, new SavedSysctls(sysctlFile(config), onLost), log, options);
    warnBeforeCleanup(config);
    removeFloating(config, onLost);
    new AddressStateFiles(config).remove();
    log.info("removed everything that baton had added to the kernel");
    return 0;
  } catch (error) {
    throw explainKernelError(error);
  }
}

async function serve(
  config: FloatingConfig,
  sysctls: SavedSysctls,
  log: Logger,
  { configFile, signal }: RunOptions,
): Promise<number> {
  using agent = new FloatingAgent(openAgentParts(config, { configFile, sysctls, log, clock: systemClock }));
  await using _admin =
    config.admin &&
    (await (await import("./floating-metrics.ts")).serveFloatingAdmin(config.admin.listen, agent, config, log));
  log.info({ floating: config.floating.map(({ address }) => address) }, "agent started");
  using hook = new DrainHook(config, log);
  await using _mirror = await FileMirror.open(agentFolders(config.stateDirectory), log);
  const tick = async (): Promise<void> => {
    await agent.tick(signal);
    hook.follow(() => [agent.side]);
  };
  const keepTicking = async (): Promise<never> => {
    await awaitPeers(agent, tick);
    notifyReady(log);
    for (;;) await tick();
  };
  try {
    await Promise.all([
      keepTicking(),
      agent.follow(configFileSource(floatingConfigSchema, configFile, process.env), signal),
    ]);
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
  log.info("agent stops; its rules stay in the kernel and keep forwarding");
  return 0;
}
