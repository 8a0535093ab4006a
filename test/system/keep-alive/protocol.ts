/** What the clients and the servers of these tests agree on. */

export const ports = { http1: 80, http2: 81, backend: 8000, grpc: 9090, udp: 5060 } as const;

/** The pause between the datagrams of a quiet session. */
export const quietMs = 10_000;

export const downloadLine = (index: number): string => `${String(index).padStart(1_023, "0")}\n`;
