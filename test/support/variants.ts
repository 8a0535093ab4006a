/** CI runs each feature once. The soak's part `variants` runs the system tests that import this file with all their cases. */

export const hasVariants: boolean = process.env["TEST_VARIANTS"] === "true";

/** Rows that CI leaves out. Another row must show the same behaviour in CI. */
export function inSoak<const T extends readonly unknown[]>(...rows: T): readonly T[number][] {
  return hasVariants ? rows : [];
}
