/** Says on any error that the failed call may have changed something (SPEC B11). */

/**
 * Sets `inDoubt`, and returns the same error, because callers compare it with their signal's reason. Nothing clears the field:
 * several calls may throw one reason.
 */
export function markInDoubt(error: unknown): unknown {
  if (typeof error === "object" && error !== null) Reflect.set(error, "inDoubt", true);
  return error;
}

/** Runs what follows an accepted change. Each of its errors is in doubt. */
export async function afterChange<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw markInDoubt(error);
  }
}

/**
 * Whether the call that threw `error` may have changed something. It is true for every abort reason that can't take the field
 * `inDoubt`, such as a string.
 */
export function isInDoubt(error: unknown): boolean {
  if (typeof error !== "object" || error === null) return true;
  return "inDoubt" in error ? error.inDoubt === true : !Object.isExtensible(error);
}
