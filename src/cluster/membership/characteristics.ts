/** Processors and memory of a host, which placement uses as a member's capacity. Measured once, at the start. */
import { availableParallelism, totalmem } from "node:os";

const bytesPerMiB = 1_048_576;

export interface Characteristics {
  /** Processors that this process may use. */
  readonly cpus: number;
  /** Memory of the host, or the limit of the control group if that is lower. */
  readonly memoryMiB: number;
}

export function characteristics(): Characteristics {
  const bounded = process.constrainedMemory();
  const total = totalmem();
  // Without a limit, the kernel reports zero or a value larger than any memory.
  const memory = bounded > 0 && bounded < total ? bounded : total;
  return { cpus: availableParallelism(), memoryMiB: Math.floor(memory / bytesPerMiB) };
}
