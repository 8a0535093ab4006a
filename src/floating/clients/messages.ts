/**
 * How the hosts of a planned drain tell each other about its clients (PROTOCOL.md). Peers exchange only 32-bit numbers, which the
 * receiver's kernel keeps in a set. So a message is compressed JSON, and each number has two of its bytes with their position.
 */
import { deflateSync, inflateSync } from "node:zlib";
import { z } from "zod";
import { type AttemptCounts, failingSendersMax } from "../../core/clients/attempts.ts";
import { type Judgement, plainOutcomes, portOutcomes } from "../../core/clients/judgement.ts";
import { type Port, parsePort } from "../../core/flow/port.ts";
import { addressField } from "../../runtime/config-fields.ts";

const count = z.int().min(0);
const port = z.custom<Port>((text) => typeof text === "string" && parsePort(text) === text);
const totals = { answered: count, failed: count };

const countsSchema: z.ZodType<AttemptCounts> = z.object({
  reached: z.boolean(),
  ...totals,
  isOverflowing: z.boolean(),
  ports: z.array(
    z.object({
      ...{ port, countedMs: count, ...totals, rejected: count, waiting: count, open: count, failingMs: count },
      hasListener: z.boolean(),
      failing: z.array(z.object({ sender: addressField, count })).max(failingSendersMax),
    }),
  ),
});

export const judgementSchema: z.ZodType<Judgement> = z.object({
  findings: z.array(z.object({ port, outcome: z.enum(portOutcomes), ...totals, senders: z.array(addressField) })),
  otherwise: z.enum(plainOutcomes),
  counts: z.exactOptional(z.object(totals)),
});

/** The holder of an address sends its counts. The host that the address has left sends its judgement of them. */
export interface AddressNews {
  readonly counts?: AttemptCounts | undefined;
  readonly judgement?: Judgement | undefined;
}

/** By the address. */
export type Message = Readonly<Record<string, AddressNews>>;

const messageSchema: z.ZodType<Message> = z.record(
  z.string(),
  z.object({ counts: countsSchema.optional(), judgement: judgementSchema.optional() }),
);

/** The five highest bits tell these numbers from the peer's other answers. The next eleven are the position. */
const tag = 0b10110;
const numbersMax = 2 ** 11;
const textBytesMax = 4 * 2 ** 20;

/** A message that is too long loses its last addresses. */
export function numbersOf(message: Message): number[] {
  const bytes = deflateSync(JSON.stringify(message));
  const entries = Object.entries(message);
  if (bytes.length > 2 * numbersMax) return numbersOf(Object.fromEntries(entries.slice(0, entries.length * 0.75)));
  return Array.from(
    { length: Math.ceil(bytes.length / 2) },
    (_, position) =>
      ((tag << 27) | (position << 16) | ((bytes[2 * position] ?? 0) << 8) | (bytes[2 * position + 1] ?? 0)) >>> 0,
  );
}

/**
 * The newest message, from the ages of the numbers in the kernel.
 * - `none`: the peer's agent is older, or does not run.
 * - `incomplete`: the checksum shows that a number is missing.
 */
export function messageIn(agesMs: ReadonlyMap<number, number>): Message | "none" | "incomplete" {
  const numbers = [...agesMs].filter(([value]) => value >>> 27 === tag).sort(([, one], [, other]) => other - one);
  const positionOf = (value: number): number => (value >>> 16) % numbersMax;
  if (!numbers.some(([value]) => positionOf(value) === 0)) return "none";
  const bytes = Buffer.alloc(2 * numbersMax);
  for (const [value] of numbers) bytes.writeUInt16BE(value & 0xffff, 2 * positionOf(value));
  try {
    return messageSchema.parse(JSON.parse(inflateSync(bytes, { maxOutputLength: textBytesMax }).toString()));
  } catch {
    return "incomplete";
  }
}
