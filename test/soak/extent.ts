/** The extent of a soak: the usual one, or the full one of `npm run soak -- --full`. */

export const isFull: boolean = process.env["SOAK_FULL"] === "true";

/** Variants that only the full soak runs. Another variant must show the same behaviour in the usual soak. */
export function inFull<const T>(...variants: readonly T[]): readonly T[] {
  return isFull ? variants : [];
}
