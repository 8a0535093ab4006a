/** Reads the options of `baton/testing` as the client reads its own. This library refuses them with a RangeError. */
import type { CallOptions } from "../../cluster/rpc/client/leader-calls.ts";
import { decode } from "../../cluster/rpc/codec/fields.ts";
import { goal } from "../../cluster/rpc/options/requests.ts";
import { fields, oneOf, type Reader, type Readers, signal, timeLimit } from "../../cluster/rpc/options/values.ts";
import { protocols } from "../../core/flow/flow.ts";
import type { ForwardOptions, RemapOptions } from "./types.ts";

/** `name` is for an argument that is no object. */
export function readOption<T>(read: Reader<T>, value: unknown, name = ""): T {
  const result = decode(() => read(name, value));
  if (result.ok) return result.value;
  throw new RangeError(result.error);
}

const callFields: Readers<CallOptions> = { signal, timeoutMs: timeLimit };

export const waitOptions = fields<CallOptions>(callFields);
export const startOptions = fields<Pick<CallOptions, "signal">>({ signal });
export const forwardOptions = fields<ForwardOptions>({ protocol: oneOf(protocols) });

export const remapOptions = fields<RemapOptions>({
  ...callFields,
  wait: goal,
  // The client reads the policy.
  policy: (_field, value) => value as RemapOptions["policy"],
});
