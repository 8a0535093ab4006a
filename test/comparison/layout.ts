/**
 * The addresses and ports of a pair. Pure.
 *
 *   far --(2)-- router --(1)-- eth0 of a, b and near;   eth1 of a and b --(3)-- back
 */
export type Family = 4 | 6;
export type Host = "a" | "b";
export const hosts: readonly Host[] = ["a", "b"];
export const other = (host: Host): Host => (host === "a" ? "b" : "a");

export const networks = { outer: 1, far: 2, inner: 3, provider: 7, container: 9 } as const;
/** The last part of an address. */
export const numbers = { router: 1, a: 11, b: 12, neighbour: 50, floating: 100 } as const;
export const ports = {
  dns: 53,
  postgres: 5432,
  redis: 6379,
  server: 7000,
  masterOnly: 7001,
  proxy: 7002,
  published: 7003,
  behind: 7004,
  stateful: 7005,
  outside: 7006,
} as const;
/** Each host has its own half, so a session never reaches the listener of another one. */
export const dataPorts = { a: 20_000, b: 25_000, count: 5_000 } as const;

export interface Layout {
  readonly family: Family;
  /** The family's name in nftables. */
  readonly ip: "ip" | "ip6";
  readonly prefixLength: number;
  readonly loopback: string;
  at(network: keyof typeof networks, who: keyof typeof numbers | number): string;
}

export function layoutOf(family: Family): Layout {
  const at: Layout["at"] = (network, who) => {
    const last = typeof who === "number" ? who : numbers[who];
    return family === 4 ? `10.0.${networks[network]}.${last}` : `2001:db8:${networks[network]}::${last}`;
  };
  return family === 4
    ? { family, at, ip: "ip", prefixLength: 24, loopback: "127.0.0.1" }
    : { family, at, ip: "ip6", prefixLength: 64, loopback: "::1" };
}
