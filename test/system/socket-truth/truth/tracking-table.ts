/** The requests of `conntrack -F` and `conntrack -L`. */
import { checked, descriptor, libc, openSocket } from "./kernel.ts";

const netfilterSocket = [16, 3, 12] as const;
const messageTypes = { error: 2, done: 3, get: 0x101, delete: 0x102 } as const;
const flags = { request: 1, acknowledge: 4, dump: 0x300 } as const;
const answer = Buffer.alloc(65_536);

/** The kernel answers within each call, so this never waits. */
function request(namespace: string, type: number, flag: number): void {
  using socket = descriptor(openSocket(namespace, ...netfilterSocket));
  const message = Buffer.alloc(20);
  message.writeUInt32LE(message.length, 0);
  message.writeUInt16LE(type, 4);
  message.writeUInt16LE(flags.request | flag, 6);
  checked("ask connection tracking", libc.send(socket.fd, message, message.length, 0, null, 0));
  for (;;) {
    const length = checked("read connection tracking", libc.receive(socket.fd, answer, answer.length, 0));
    for (let at = 0; at < length; at += (answer.readUInt32LE(at) + 3) & ~3) {
      const kind = answer.readUInt16LE(at + 4);
      if (kind !== messageTypes.error && kind !== messageTypes.done) continue;
      const code = answer.readInt32LE(at + 16);
      if (code !== 0) throw new Error(`connection tracking has answered with error ${-code}`);
      return;
    }
  }
}

export const flushEntries = (namespace: string): void => request(namespace, messageTypes.delete, flags.acknowledge);

/** A listing removes the entries that have expired. The kernel's own collector may take a minute for that. */
export const removeExpiredEntries = (namespace: string): void => request(namespace, messageTypes.get, flags.dump);
