/** The root of an unprivileged container has all capabilities, but newer kernels refuse its rules that rewrite packets. */
import { readDurableFile } from "../../runtime/durable-file.ts";

export const rewritingRefusal = {
  cause: "this kernel refuses rules that rewrite packets in a user namespace, such as an unprivileged container",
  next: "run baton on the host, in a virtual machine, or in a privileged container",
} as const;

/** One nft transaction with such a rule. It leaves nothing behind. */
export const rewritingTrial: string = [
  "add table ip baton_rights",
  "add chain ip baton_rights trial",
  "add rule ip baton_rights trial ip ttl set 1",
  "delete table ip baton_rights",
].join("; ");

/** The first user namespace maps all ids to themselves. A kernel without user namespaces lacks the file. */
export function isInUserNamespace(): boolean {
  const map = readDurableFile("/proc/self/uid_map");
  return map !== undefined && !/^\s*0\s+0\s+4294967295\s*$/.test(map);
}
