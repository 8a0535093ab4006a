/**
 * Which NATS servers keep the copies of a replicated stream equal.
 *
 * Copies could drift apart after a restart or an interrupted catch-up: the release notes of 2.11.5 list the last fixes for
 * it (nats-server pull requests 6943 and 6944). Debian 12 has 2.9.10. A store with one copy is not affected.
 */
export const replicationVersionMin = "2.11.5";

/**
 * With 2.9.10, the purge of one subject makes watchers skip changes. After a restart in a cluster, that server even repeats
 * it as a purge of the whole stream (nats-server issue 4196). This is the oldest version that was tested to do neither.
 */
const purgeVersionMin = "2.10.27";

/** From this version on, a stream has at most 1,000 consumers unless it names a limit. */
export function limitsConsumers(version: string): boolean {
  return isAtLeast(version, "2.15.0");
}

export function compressesStreams(version: string): boolean {
  return isAtLeast(version, "2.10.0");
}

export function keepsCopiesEqual(version: string): boolean {
  return isAtLeast(version, replicationVersionMin);
}

/**
 * How a message can be removed without a risk for the others. The copies in a cluster of old servers may number their
 * messages differently, so there is no safe way.
 */
export function safeRemoval(
  server: { readonly version: string; readonly cluster?: string } | undefined,
): "by-subject" | "by-sequence" | "none" {
  if (server === undefined) return "none";
  if (isAtLeast(server.version, purgeVersionMin)) return "by-subject";
  return server.cluster === undefined ? "by-sequence" : "none";
}

/** False also if the version can't be read. */
export function isAtLeast(version: string, min: string): boolean {
  const [wanted, found] = [min, version].map((text) => /^v?(\d+)\.(\d+)\.(\d+)/.exec(text)?.slice(1));
  if (wanted === undefined || found === undefined) return false;
  for (const [index, part] of wanted.entries()) {
    const difference = Number(found[index]) - Number(part);
    if (difference !== 0) return difference > 0;
  }
  return true;
}
