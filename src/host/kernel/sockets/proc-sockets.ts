/** Reads the sockets of any process's network namespace from /proc. That needs no privileges, and does not block. */
import { createReadStream } from "node:fs";
import { readFile } from "node:fs/promises";
import { text } from "node:stream/consumers";
import { type IpAddress, ipAddressFromBytes } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { eachInSlices, type SliceOptions } from "../../../runtime/slices.ts";

export interface ProcSocket {
  readonly local: IpAddress;
  readonly localPort: number;
  readonly remote: IpAddress;
  readonly remotePort: number;
  readonly unreadBytes: number;
  readonly unsentBytes: number;
  /** Retransmissions in a row that the peer has not answered. */
  readonly unanswered: number;
  readonly inode: number;
}

/** TCP segments of a whole network namespace. */
export interface SegmentCounts {
  /** With new data. */
  readonly sent: number;
  /** Received with data that had already arrived. */
  readonly repeated: number;
}

const row = /: (\w+):(\w+) (\w+):(\w+) (\w+) (\w+):(\w+) \S+ (\w+) +\d+ +\d+ (\d+)/g;
/** CLOSE_WAIT, LAST_ACK and CLOSING, in which the FIN counts as an unread byte. */
const statesAfterFin = ["08", "09", "0B"];
const lineBytes = 150;
const hex = (digits = ""): number => Number.parseInt(digits, 16);

/** None if the process has ended. @param max read only about so many of each family */
export async function socketsBeside(
  pid: number | "self",
  protocol: Protocol,
  slices: SliceOptions,
  max?: number,
): Promise<ProcSocket[]> {
  const addresses = new Map<string, IpAddress>();
  const addressOf = (words = ""): IpAddress => {
    const address = addresses.get(words) ?? ipAddressFromBytes(Buffer.from(words, "hex").swap32());
    addresses.set(words, address);
    return address;
  };
  const sockets: ProcSocket[] = [];
  const take = ([, local, localPort, remote, remotePort, state = "", unsent, unread, unanswered, inode]: string[]) =>
    sockets.push({
      local: addressOf(local),
      localPort: hex(localPort),
      remote: addressOf(remote),
      remotePort: hex(remotePort),
      unreadBytes: Math.max(0, hex(unread) - Number(statesAfterFin.includes(state))),
      unsentBytes: hex(unsent),
      unanswered: hex(unanswered),
      inode: Number(inode),
    });
  const texts = await Promise.all([read(pid, protocol, max), read(pid, `${protocol}6`, max)]);
  await eachInSlices(texts.join("").matchAll(row), take, slices);
  return sockets;
}

export async function segmentsBeside(pid: number): Promise<SegmentCounts> {
  const [names = [], values = []] = (await read(pid, "netstat")).split("\n").map((line) => line.split(" "));
  const count = (name: string): number => Number(values[names.indexOf(name)] ?? 0);
  return { sent: count("TCPOrigDataSent"), repeated: count("DelayedACKLost") };
}

async function read(pid: number | "self", file: string, linesMax?: number): Promise<string> {
  try {
    const path = `/proc/${pid}/net/${file}`;
    if (linesMax === undefined) return await readFile(path, "latin1");
    const first = await text(createReadStream(path, { end: linesMax * lineBytes, highWaterMark: 4_096 }));
    return first.slice(0, first.lastIndexOf("\n") + 1);
  } catch (error) {
    if (["ENOENT", "ESRCH", "ENXIO"].includes((error as NodeJS.ErrnoException).code ?? "")) return "";
    throw error;
  }
}
