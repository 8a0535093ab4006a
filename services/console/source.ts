/** Where the console's data comes from: a cluster, or a host with floating addresses and no cluster. */
import type { z } from "zod";
import type { RemapEvent } from "./model/curve.ts";
import type { Session } from "./model/tables.ts";

/** A request that the page can make. */
export interface Call<Input = unknown, Output = unknown, Context = AbortSignal> {
  /** `change` is refused if the console is read-only. */
  readonly kind: "read" | "change";
  readonly input: z.ZodType<Input>;
  run(input: Input, context: Context): Promise<Output>;
}

export interface Source {
  /** Without regard to `--read-only`. */
  readonly session: Session;
  readonly calls: ReadonlyMap<string, Call>;
  /** Keeps the board current. Returns when the signal aborts. */
  run(signal: AbortSignal): Promise<void>;
  /** Follows a remap for one page. Absent: the source has no remaps. */
  watchRemap?(id: string, send: (event: RemapEvent) => void, signal: AbortSignal): Promise<void>;
}
