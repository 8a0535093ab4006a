/**
 * Waits until the kernel has finished the packets that it is processing now. It processes a packet from its arrival to its
 * answer in one read-side section of RCU, and the system call `membarrier` waits for an RCU grace period.
 */
import koffi from "koffi";

const cSyscall = koffi.load(null).func("long syscall(long number, long command, long flags, long processor)");
const membarrier = process.arch === "arm64" ? 283 : 324;
/** MEMBARRIER_CMD_GLOBAL */
const globalCommand = 1;

/** Blocks for about 20 ms. A kernel with the option `nohz_full` refuses the call, which then returns at once. */
export function waitForGracePeriod(): void {
  cSyscall(membarrier, globalCommand, 0, 0);
}
