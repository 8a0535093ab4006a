/**
 * Ports on loopback for the servers of a test.
 *
 * A port that the kernel has chosen for port 0 can be chosen again before the test's server listens on it: for this test, for
 * one that runs beside it, or for a service's gossip. So these ports lie below the kernel's range, and each is reserved.
 */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer, type ListenOptions, type Server } from "node:net";

/** The kernel's default range begins at 32768. */
const [portMin, portEnd] = [20_000, 32_768];
const triesMax = 100;

/** No other test gets the port until this process ends. */
export async function freePort(): Promise<number> {
  for (let tries = 0; tries < triesMax; tries++) {
    const port = randomInt(portMin, portEnd);
    // The name of an abstract socket exists once in a network namespace.
    if ((await listening({ path: `\0baton-test-port-${port}` })) === undefined) continue;
    const probe = await listening({ host: "127.0.0.1", port });
    if (probe === undefined) continue;
    await once(probe.close(), "close");
    return port;
  }
  throw new Error(`found no free port from ${portMin} to ${portEnd - 1}`);
}

/** Undefined if the address is in use. */
async function listening(address: ListenOptions): Promise<Server | undefined> {
  const server = createServer().listen(address);
  return await once(server, "listening").then(
    () => server.unref(),
    () => undefined,
  );
}
