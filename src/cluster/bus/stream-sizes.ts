/**
 * Size limits of new streams if none are configured, bytes. JetStream reserves the space when it creates a stream, so the
 * sum must fit the free part of a small disk. The stream of connection events gets more if there is room (history-size.ts).
 */
const mebibyte = 1_048_576;

export const newStreamBytesMax = {
  flows: 256 * mebibyte,
  connections: 256 * mebibyte,
  remaps: 64 * mebibyte,
  audit: 64 * mebibyte,
  cluster: 64 * mebibyte,
} as const;
