/** Lets `JSON.stringify` write answers that have `bigint` fields. It writes them as decimal strings, as protobuf's JSON does. */

const method: PropertyDescriptor = { value: toJSON, writable: true, configurable: true };

/** Adds a hidden `toJSON` to each object in `value` that has such a field, and returns `value`. */
export function withJsonForm<T>(value: T): T {
  if (typeof value !== "object" || value === null) return value;
  let hasBigint = false;
  for (const field of Object.values(value)) {
    if (typeof field === "bigint") hasBigint = true;
    else withJsonForm(field);
  }
  return hasBigint ? Object.defineProperty(value, "toJSON", method) : value;
}

/** As {@link withJsonForm}, but does not look into the fields. */
export function withOwnJsonForm(value: object): void {
  Object.defineProperty(value, "toJSON", method);
}

function toJSON(this: object): object {
  // The program has chosen its own form.
  if ("toJSON" in BigInt.prototype) return this;
  return Object.fromEntries(
    Object.entries(this).map(([name, field]) => [name, typeof field === "bigint" ? String(field) : field]),
  );
}
