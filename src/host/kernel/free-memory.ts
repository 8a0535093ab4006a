/** Returns freed memory to the kernel. The C library would keep what libnftables has needed for a large transaction. */
import koffi from "koffi";

function bindTrim(): ((keptBytes: number) => number) | undefined {
  try {
    return koffi.load(null).func("int malloc_trim(size_t pad)");
  } catch {
    // Only glibc has it.
    return undefined;
  }
}

const trim = bindTrim();

export const returnFreeMemory = (): void => void trim?.(0);
