/** Resolves seeds that are host names, repeatedly: a container or virtual machine may return with another address. */
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { parseEndpoint } from "../../runtime/endpoint.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort, sleep } from "../../runtime/retry.ts";
import { formatMemberAddress } from "../gossip/address.ts";
import type { MemberAddress } from "../gossip/member.ts";

/** Interval of look-ups. While a name can't be resolved, {@link lookupRetryMs} applies. */
const lookupIntervalMs = 30_000;
const lookupRetryMs = 2_000;
/** Maximum number of addresses that are used for one name. */
const addressesPerName = 8;

export type Resolve = (host: string) => Promise<readonly string[]>;

export const resolveBySystem: Resolve = async (host) =>
  (await lookup(host, { all: true })).map(({ address }) => address);

/** The seeds that are IP addresses. */
export function literalSeeds(seeds: readonly string[]): MemberAddress[] {
  return seeds.flatMap((seed) => {
    const { host, port } = partsOf(seed);
    return isIP(host) === 0 ? [] : [formatMemberAddress(host, port)];
  });
}

export interface SeedWatch {
  readonly seeds: readonly string[];
  readonly resolve: Resolve;
  /** Called with all seeds whenever they change. */
  readonly onSeeds: (seeds: readonly MemberAddress[]) => void;
  readonly log: Logger;
  readonly signal: AbortSignal;
}

/** Runs until the signal aborts. Returns at once if all seeds are IP addresses. */
export async function watchSeeds({ seeds, resolve, onSeeds, log, signal }: SeedWatch): Promise<void> {
  const literal = literalSeeds(seeds);
  const named = seeds.map(partsOf).filter(({ host }) => isIP(host) === 0);
  const found = new Map<string, readonly MemberAddress[]>();
  let reported = literal.join(" ");
  try {
    while (named.length > 0) {
      let isComplete = true;
      for (const { host, port } of named) {
        try {
          const addresses = (await resolve(host)).slice(0, addressesPerName);
          found.set(
            `${host}:${port}`,
            addresses.map((address) => formatMemberAddress(address, port)),
          );
        } catch (error) {
          isComplete = false;
          log.warn(
            { error, seed: `${host}:${port}` },
            "could not resolve the host name of a gossip seed; trying again",
          );
        }
        signal.throwIfAborted();
      }
      const all = [...new Set([...literal, ...[...found.values()].flat()])];
      if (all.join(" ") !== reported) onSeeds(all);
      reported = all.join(" ");
      await sleep(isComplete ? lookupIntervalMs : lookupRetryMs, signal);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}

function partsOf(seed: string): { readonly host: string; readonly port: number } {
  const endpoint = parseEndpoint(seed);
  if (endpoint?.kind !== "tcp") throw new RangeError(`a seed is not host:port: ${seed}`);
  return endpoint;
}
