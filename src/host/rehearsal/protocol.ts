/**
 * What `baton rehearse` and an agent send each other.
 *
 * TCP: the agent sends its name and a newline. If the client's first byte is {@link pushRequest}, the agent then sends
 * numbered lines. Otherwise it sends back what it receives. UDP: the agent answers with its name, if that is no longer than
 * the datagram.
 */

export const pushRequest = "P";
export const intervalMs = 100;
export const datagramBytes = 100;

/** It fills several packets, so that a wrong MTU shows. */
export function numberedLine(number: number): string {
  return `${`${number} `.repeat(2_000).slice(0, 3_999)}\n`;
}
