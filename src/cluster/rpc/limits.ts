/** Limits that all gRPC servers and clients enforce. */

/** Largest message in either direction. Desired states and pages of flows are far smaller. */
export const messageBytesMax = 16 * 1024 * 1024;

/**
 * The peer is pinged after this time without traffic. If no answer arrives within another {@link keepaliveTimeoutMs},
 * the connection is closed.
 */
export const keepaliveTimeMs = 10_000;
export const keepaliveTimeoutMs = 5_000;

/** A client gives up an attempt to connect after this time, and begins the next. So a SYN leaves at least every 2 s. */
export const connectTimeoutMs = 5_000;
/** A client leaves a server that has accepted its connection and has not begun HTTP/2 after this time. */
export const greetingTimeoutMs = 10_000;

/** How much a tracker may send before its client confirms it. HTTP/2's default of 64 KiB is a thousand flows in a round trip. */
export const trackerWindowBytes = 1024 * 1024;

/** Length of an error message on the wire. All trailers together are limited to 8 KiB. */
export const errorMessageCharactersMax = 2_000;

export const idCharactersMax = 128;
export const textCharactersMax = 4_096;

export const prefixesMax = 256;
/** Remaps in one answer. */
export const remapsPerPageMax = 1_000;
export const addressesMax = 100_000;
export const linksMax = 1_023;
export const requestsMax = 10_000;
export const positionsMax = 4_096;
export const devicesMax = 1_024;
export const addressesPerDeviceMax = 256;
/** Names of nodes in one response. */
export const nodesMax = 100_000;
export const waitingForMax = 1_000;
export const troublesMax = 1_000;

/** Keys in one call of LookupOwners. */
export const ownerKeysMax = 1_000;
