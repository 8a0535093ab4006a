/** `--channel auto` on networks that don't pass what the hosts' devices suggest (SPEC O5). */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { startService, stopService } from "../../../services/lab/services.ts";
import { addressesOf, LabFixture } from "../../system/lab-fixture.ts";
import {
  filterBetween,
  instances,
  narrowScript,
  tunnelAddressOf,
  uplinkScript,
} from "../../system/separate-networks.ts";
import { drainMaxMs, Sessions } from "../../system/sessions.ts";

const actMs = 30_000;
const fromOutside = { ipv4: "ip saddr != 10.77.0.0/24", ipv6: "ip6 saddr != { fd77::/64, fe80::/10 }" };

describe.each(["ipv4", "ipv6"] as const)("the choice of a channel over %s", { timeout: 150_000 }, (family) => {
  const { privateOf, publicAddress } = addressesOf[family];
  let fixture: LabFixture;
  let sessions: Sessions;

  /** Gives an instance a network behind a router, and its agent the address there. */
  async function connectToRouter(host: (typeof instances)[number]): Promise<void> {
    await fixture.exec(host, "sh", "-ec", uplinkScript(host, fixture.namespace("client2")));
    const agent = serviceOf(fixture.lab, `agent-${host}`);
    await stopService(fixture.lab, agent, AbortSignal.timeout(actMs));
    vi.stubEnv("BATON_SSH_TUNNELS", "true").stubEnv("BATON_TUNNEL_ADDRESS", tunnelAddressOf(host, family));
    startService(fixture.lab, agent);
    vi.unstubAllEnvs();
    await untilReady(fixture.lab, [agent], AbortSignal.timeout(actMs));
  }

  async function moveWithSessions(source: string, target: string, kind: string): Promise<unknown> {
    await sessions.open(kind, source);
    const { id, channel } = await fixture.remap(target, "draining", "--udp-idle", "2s", "--channel", kind);
    await sessions.expectProgress();
    await sessions.close(kind);
    await fixture.follow(id, ({ outcome }) => outcome === "completed", drainMaxMs);
    return channel;
  }

  beforeAll(async () => {
    fixture = await LabFixture.start("auto", { mtu: 1600, clients: 2, family }, { BATON_BOUNDS_PREPARING_MS: "6000" });
    sessions = new Sessions(fixture);
  });

  afterAll(() => fixture?.[Symbol.asyncDispose]());

  it("takes a tunnel if the switch checks source addresses, and says why (O5)", async () => {
    await filterBetween(fixture, `${fromOutside[family]} drop`);
    expect(await moveWithSessions("vm-a", "vm-b", "auto")).toMatchObject({
      kind: "vxlan",
      provenMtu: 1500,
      reason: "test packets of 1500 bytes did not pass a channel of kind direct",
    });
  });

  it("joins instances that share no network through OpenSSH", async () => {
    await filterBetween(fixture, "drop");
    await fixture.exec("vm-a", "sh", "-ec", narrowScript(family));
    await Promise.all(instances.map(connectToRouter));
    const across = `http://${family === "ipv4" ? privateOf["vm-b"] : `[${privateOf["vm-b"]}]`}:8080/whoami`;
    await expect(fixture.exec("vm-a", "curl", "-sSm", "0.5", "--noproxy", "*", across)).rejects.toThrow(
      /timed out|Timeout/,
    );
    const { json } = await fixture.baton("remap", publicAddress, "--to", "vm-a", "--dry-run");
    const reason = expect.stringContaining("share no network");
    expect(json).toMatchObject([{ channel: { kind: expect.stringMatching(/^(ssh|wireguard)$/), reason } }]);
    expect(await moveWithSessions("vm-b", "vm-a", "ssh")).toMatchObject({ kind: "ssh", provenMtu: 1500 });
  });
});
