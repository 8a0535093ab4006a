/**
 * The input that waits at this process's terminal. What a program has not read when it ends goes to the shell. A terminal can't
 * show its input without removing it, but it tells the length, and it takes input back from a privileged process.
 */
import { readSync } from "node:fs";
import { controlDevice } from "./libc.ts";
import { readable } from "./readiness.ts";

const standardInput = 0;
/** FIONREAD and TIOCSTI */
const request = { waitingBytes: 0x541b, insertByte: 0x5412 } as const;

/** Waits for a whole line or for the end of the input, and reads neither. Returns false if the signal aborts first. */
export async function awaitInput(signal: AbortSignal): Promise<boolean> {
  try {
    await readable(standardInput, signal);
    return true;
  } catch (error) {
    if (signal.aborted) return false;
    throw error;
  }
}

/** The length of the whole lines that wait. */
export function waitingBytes(): number {
  const count = Buffer.alloc(4);
  return controlDevice(standardInput, request.waitingBytes, count) === undefined ? count.readInt32LE() : 0;
}

/** `bytes` must be waiting. Returns less if the input ends within them. */
export function readInput(bytes: number): Buffer {
  const input = Buffer.alloc(bytes);
  let length = 0;
  // One call reads one line.
  for (let read = -1; read !== 0 && length < bytes; length += read)
    read = readSync(standardInput, input, length, bytes - length, null);
  return input.subarray(0, length);
}

/** Puts back what {@link readInput} has returned. Returns false if the kernel does not allow that, as in most containers. */
export function unreadInput(input: Buffer): boolean {
  return input.every((byte) => controlDevice(standardInput, request.insertByte, Uint8Array.of(byte)) === undefined);
}
