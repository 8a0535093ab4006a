import { expect } from "vitest";

/** Matches an object without properties. Inside `toMatchObject`, `{}` matches every object. */
export const none: unknown = expect.toSatisfy((counts: object) => Object.keys(counts).length === 0, "empty");
