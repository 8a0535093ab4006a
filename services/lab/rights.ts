/** Finds out whether this process may build a lab, before anything is created. */
import { spawnSync } from "node:child_process";
import { isInUserNamespace, rewritingRefusal, rewritingTrial } from "../../src/host/kernel/user-namespace.ts";

export interface MissingRight {
  readonly cause: string;
  readonly next: string;
}

export function missingRight(): MissingRight | undefined {
  if (process.getuid?.() !== 0)
    return { cause: "only root can create the lab's network namespaces", next: "run the command again with sudo" };
  if (isRefused("ip", "link", "set", "lo", "up"))
    return {
      cause: "this process may not create network namespaces, which needs CAP_SYS_ADMIN and CAP_NET_ADMIN",
      next: "start the container with --privileged, or use a virtual machine",
    };
  return isInUserNamespace() && isRefused("nft", rewritingTrial) ? rewritingRefusal : undefined;
}

/** Runs the command in new namespaces. The lab itself reports a program that is missing. */
function isRefused(...command: readonly string[]): boolean {
  const env = { ...process.env, LC_ALL: "C" };
  const { stderr } = spawnSync("unshare", ["--net", "--mount", ...command], { encoding: "utf8", env });
  return /Operation not permitted|Permission denied/.test(stderr ?? "");
}
