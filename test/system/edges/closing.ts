/** Connections whose last packet a flip has lost. */
import { expect } from "vitest";
import { ports } from "../../../src/core/api/ports.ts";
import type { LabFixture } from "../lab-fixture.ts";

const clientPorts = [20_001, 20_002, 20_003];

/** Leaves sockets in LAST-ACK at the holder: it drops their acknowledgements at its uplink. Returns a function that counts them. */
export async function leaveClosing(
  fixture: LabFixture,
  holder: string,
  address: string,
): Promise<() => Promise<number>> {
  const ours = `iifname eth1 tcp sport { ${clientPorts} }`;
  const rules = `${ours} tcp sport @closed drop; ${ours} tcp flags & fin == fin add @closed { tcp sport }`;
  await fixture.nft(
    holder,
    `table ip lost { set closed { type inet_service; flags dynamic; }; chain c { type filter hook prerouting priority -400; ${rules}; }; }`,
  );
  const script = `for (const localPort of [${clientPorts}])
    net.connect({ host: "${address}", port: ${ports.rehearsal}, localPort }).on("data", function () { this.end(); });`;
  await fixture.exec("client1", process.execPath, "-e", script);
  const count = async (): Promise<number> =>
    (await fixture.exec(holder, "ss", "-Htn", "state", "last-ack")).match(/:2000\d\b/g)?.length ?? 0;
  expect(await count()).toBe(clientPorts.length);
  return count;
}
