/**
 * Assembles classic BPF programs (linux/filter.h) for sockets and tc. At netlink sockets they drop irrelevant events in the
 * kernel, so that these don't wake up the process.
 */

export const load = { wordAt: 0x20, byteAt: 0x30, byteAtIndex: 0x50, immediate: 0x00, indexImmediate: 0x01 } as const;
export const jump = { equal: 0x15, set: 0x45 } as const;
export const copyToIndex = 0x07;
export const returns = 0x06;

/** Instructions at the end of a program. */
export const accept = { code: returns, value: 0xffff_ffff } as const;
export const drop = { code: returns, value: 0 } as const;

/** One instruction. Jumps lead forward, to the next instruction or to one with a label. */
export type Step<Label extends string> = { readonly code: number; readonly value: number; readonly label?: Label } & (
  | { readonly yes: Label | "next"; readonly no: Label | "next" }
  | { readonly yes?: never; readonly no?: never }
);

const bytesPerInstruction = 8;

/** Returns the program as an array of struct sock_filter. */
export function socketFilter<Label extends string>(program: readonly Step<Label>[]): Uint8Array {
  const bytes = new Uint8Array(program.length * bytesPerInstruction);
  const view = new DataView(bytes.buffer);
  /** Number of instructions that a jump skips. */
  const distance = (from: number, to: Label | "next"): number => {
    if (to === "next") return 0;
    const index = program.findIndex((step) => step.label === to);
    if (index <= from) throw new Error(`no step ${to} after ${from}`);
    return index - from - 1;
  };
  for (const [index, step] of program.entries()) {
    const start = index * bytesPerInstruction;
    view.setUint16(start, step.code, true);
    if (step.yes !== undefined && step.no !== undefined) {
      view.setUint8(start + 2, distance(index, step.yes));
      view.setUint8(start + 3, distance(index, step.no));
    }
    view.setUint32(start + 4, step.value, true);
  }
  return bytes;
}
