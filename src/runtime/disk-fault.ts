/** Tells the errors of a disk from other errors of a write. */

const causes: Readonly<Record<string, string>> = {
  ENOSPC: "no space left on device",
  EDQUOT: "disk quota exceeded",
  EROFS: "read-only file system",
  EIO: "input/output error",
  // The file or its directory is immutable. A user without permission gets EACCES.
  EPERM: "operation not permitted",
};

/** Undefined if the error is not one of the disk. */
export function diskFaultOf(error: unknown): string | undefined {
  return error instanceof Error && "code" in error ? causes[String(error.code)] : undefined;
}

/** For the message of another program. */
export function diskFaultIn(message: string): string | undefined {
  return Object.values(causes).find((cause) => message.toLowerCase().includes(cause));
}
