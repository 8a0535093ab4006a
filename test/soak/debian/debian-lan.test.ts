/** An instance with Debian's kernel, systemd and baton's package joins a cluster on a LAN. */
import { it, onTestFinished } from "vitest";
import { remapOnLan } from "./lan-machine.ts";
import { Machine, stepMs } from "./machine.ts";
import { systemUnderTest } from "./system.ts";

it("Debian keeps connections as the target and as the source of a remap on a LAN (X1)", { timeout: 6 * stepMs }, () =>
  remapOnLan(async (network) => {
    const machine = await Machine.boot({ system: await systemUnderTest(), clock: "real", network });
    onTestFinished(() => machine[Symbol.asyncDispose]());
    // The test sets the addresses itself, so the agent must not wait for systemd-networkd.
    await machine.run("systemctl mask --now systemd-networkd.socket systemd-networkd systemd-networkd-wait-online");
    return machine;
  }, "systemctl start baton-agent"),
);
