/** File name patterns, as programs in C expand them. */
import koffi from "koffi";

const libc = koffi.load(null);
const cGlob = libc.func("int glob(const char *pattern, int flags, void *onError, void *result)");
const cFree = libc.func("void globfree(void *result)");

/** GLOB_BRACE */
const withBraces = 1 << 10;
/** glob_t begins with the number of paths and a pointer to them. */
const resultBytes = 72;

export function glob(pattern: string): string[] {
  const result = Buffer.alloc(resultBytes);
  try {
    if (cGlob(pattern, withBraces, null, result) !== 0) return [];
    const paths = koffi.decode(result, 8, "void *");
    return Array.from({ length: result.readUInt32LE(0) }, (_, index) => koffi.decode(paths, 8 * index, "const char *"));
  } finally {
    cFree(result);
  }
}
