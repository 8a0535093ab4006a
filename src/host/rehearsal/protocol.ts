/**
 * What `baton rehearse` and an agent send each other.
 *
 * TCP: the agent sends its name and a newline. If the client's first byte is {@link pushRequest}, the agent then sends
 * numbered lines. Otherwise it sends back what it receives. UDP: the agent answers with its name, if that is no longer than
 * the datagram.
 *
 * A first line of {@link waitRequest} and a token names the connection, and the agent answers "ready". Each further line is an
 * {@link Order} and the token of any such connection.
 */
import type { Socket } from "node:net";

export const waitRequest = "W";
/** `send`: the line "data". `watch`: the agent answers "gone" and the token when that connection has ended. */
export type Order = "send" | "close" | "reset" | "watch";
const lineCharactersMax = 300;

export const pushRequest = "P";
export const intervalMs = 100;
export const datagramBytes = 100;

/** It fills several packets, so that a wrong MTU shows. */
export function numberedLine(number: number): string {
  return `${`${number} `.repeat(2_000).slice(0, 3_999)}\n`;
}

/** Ends the connection at a line that is too long. `first`: what was read already. */
export function onLines(socket: Socket, take: (line: string) => void, first = ""): void {
  let rest = "";
  const read = (piece: Buffer | string): void => {
    const lines = `${rest}${piece}`.split("\n");
    rest = lines.pop() ?? "";
    if ([...lines, rest].some(({ length }) => length > lineCharactersMax)) socket.destroy();
    else lines.forEach(take);
  };
  socket.on("data", read);
  read(first);
}
