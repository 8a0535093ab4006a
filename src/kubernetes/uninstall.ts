/**
 * The job that runs before Helm deletes the chart. A signal can't tell an agent whether an upgrade or an uninstall stops it, and
 * by then its rights may be gone.
 */
import type { Logger } from "../runtime/log.ts";
import { retry } from "../runtime/retry.ts";
import { ServiceError } from "../runtime/service-error.ts";
import { type Api, hasStatus } from "./api.ts";
import type { Settings } from "./config.ts";
import { leasesPath, readInstallation, uninstallingAnnotation } from "./leases.ts";
import { retryMs } from "./mirror.ts";
import { readNode, setExcluded } from "./nodes.ts";

const agentsWaitMs = 60_000;
const lookMs = 500;
const attempts = 8;

/** Returns the nodes whose agents have not answered. @throws ServiceError if the API keeps failing */
export async function uninstall(api: Api, settings: Settings, log: Logger, signal: AbortSignal): Promise<string[]> {
  const { clock } = api;
  const onError = (error: unknown): void => log.warn({ error: String(error) }, "a call failed");
  const call = <T>(work: () => Promise<T>): Promise<T> =>
    retry(work, { ...retryMs, attempts, clock, signal, onError }).catch((error: unknown) => {
      throw new ServiceError(`could not uninstall: ${error instanceof Error ? error.message : error}`);
    });
  const ignoring =
    (status: number) =>
    (error: unknown): undefined => {
      if (!hasStatus(error, status)) throw error;
    };
  const patch = { metadata: { annotations: { [uninstallingAnnotation]: "true" } } };
  await call(() =>
    api.write("merge", `${leasesPath(settings)}/${settings.installation}`, patch, signal).catch(ignoring(404)),
  );
  const endMs = clock.monotonicMs() + agentsWaitMs;
  for (;;) {
    await clock.sleep(lookMs, signal);
    const { nodes, expired } = await call(() => readInstallation(api, settings, signal));
    const left = nodes.filter(({ state }) => state === "active").map(({ node }) => node);
    if (left.length > 0 && clock.monotonicMs() < endMs) continue;
    for (const lease of [...nodes, ...expired])
      await call(async () => {
        // An installation without the guard has no right to read nodes.
        const node = await readNode(api, lease.node, signal).catch(ignoring(403));
        if (node !== undefined) await setExcluded(api, node, false, signal);
      });
    return left;
  }
}
