/** Reads records with settings of a later version that have no effect any more, so that a cluster can go back to this one (SPEC F15). */
import { z } from "zod";
import { defaultPolicy } from "../../core/api/policy.ts";
import { type InventoryEntry, subjectOf } from "../../core/inventory/inventory.ts";

type Fields = Record<PropertyKey, unknown>;

/** A copy without the fields that the schema does not know. An option with an unknown value gets its default. */
export function withoutUnknown(schema: z.ZodType, value: unknown): unknown {
  const copy = structuredClone(value);
  const at = (path: readonly PropertyKey[]): Fields =>
    path.reduce((fields: Fields, name) => Object(fields[name]), Object(copy));
  for (const issue of schema.safeParse(value).error?.issues ?? []) {
    const [field, option] = issue.path;
    if (field === "policy" && option !== undefined) {
      delete at([field])[option];
      at([])[field] = { ...defaultPolicy, ...at([field]) };
    } else if (issue.code === "unrecognized_keys") for (const name of issue.keys) delete at(issue.path)[name];
  }
  return copy;
}

/** The fields that {@link subjectOf} reads. */
const entryOutline = z.union([
  z.object({ kind: z.enum(["address-settings", "address-removed"]), address: z.string() }),
  z.object({ kind: z.enum(["cordon", "node-removed"]), name: z.string() }),
  z.object({ kind: z.literal("address-set"), record: z.object({ address: z.string() }) }),
  z.object({ kind: z.literal("node-set"), record: z.object({ name: z.string() }) }),
]);

/** What an inventory entry is about, although it can't be decoded. Undefined for an unknown kind of entry. */
export function subjectOfUnknown(value: unknown): string | undefined {
  const { data } = entryOutline.safeParse(value);
  return data && subjectOf(data as InventoryEntry);
}
