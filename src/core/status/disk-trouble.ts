/** Tells a stalled disk from one that refuses writes. Services report both as text, which src/runtime/disk-watch.ts writes. Pure. */

export const stalledDisk = "the disk does not answer";

/** Whether a write neither succeeds nor fails. */
export function isDiskStalled(trouble: string | undefined): boolean {
  return trouble?.includes(stalledDisk) === true;
}

export function diskAdvice(trouble: string | undefined): string {
  return isDiskStalled(trouble)
    ? "repair that disk or the path to its storage, or thaw its file system if it is frozen"
    : "free space on that disk, or make it writable";
}
