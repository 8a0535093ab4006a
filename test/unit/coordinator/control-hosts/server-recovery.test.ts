/** When a control host restarts its NATS server. test/system/troubles has real servers and disks. */
import { pino } from "pino";
import { describe, expect, it } from "vitest";
import { ServerRecovery, type StoreDisk } from "../../../../src/coordinator/control-hosts/server-recovery.ts";
import { stalledDisk } from "../../../../src/core/status/disk-trouble.ts";
import { SimulatedClock } from "../../../support/simulated-clock.ts";

const roomy: StoreDisk = { trouble: undefined, freeBytes: 5e9 };
const full: StoreDisk = { trouble: "can't write to /store: no space left on device", freeBytes: 0 };
const stalled: StoreDisk = { trouble: `can't write to /store: ${stalledDisk}` };
const minuteMs = 60_000;

class Host {
  readonly clock = SimulatedClock.withoutEventLoop();
  readonly recovery: ServerRecovery;
  disk = roomy;
  isManaged = true;
  isDispensable = false;
  isRunning = true;
  restarts = 0;
  fault = (): string | undefined => undefined;

  constructor() {
    const log = pino({ enabled: false });
    const asked = { writeFault: async () => this.fault(), isDispensable: () => this.isDispensable };
    this.recovery = new ServerRecovery({ server: this, ...asked, clock: this.clock, log });
    void this.recovery.run(new AbortController().signal);
  }

  get pid(): number | undefined {
    return this.isManaged && this.isRunning ? 100 + this.restarts : undefined;
  }

  async probeDisk(): Promise<StoreDisk> {
    return this.disk;
  }

  async restart(): Promise<void> {
    this.restarts++;
  }

  kill(): void {
    this.isRunning = false;
  }

  async start(): Promise<void> {
    this.isRunning = true;
    this.restarts++;
  }

  async minuteWith(disk: StoreDisk): Promise<[restarts: number, trouble: string | undefined]> {
    this.disk = disk;
    await this.clock.advance(minuteMs);
    return [this.restarts, this.recovery.trouble];
  }
}

describe("the recovery of a NATS server (B8)", () => {
  it("names a full disk, and restarts the server once, when the disk works again", async () => {
    const host = new Host();
    expect(await host.minuteWith(roomy)).toEqual([0, undefined]);
    expect(await host.minuteWith(full)).toEqual([0, `NATS ${full.trouble}`]);
    expect(await host.minuteWith(roomy)).toEqual([1, undefined]);
  });

  it("names a stalled disk, and leaves the server alone afterwards", async () => {
    const host = new Host();
    const trouble = "can't write to /var/lib/baton/nats: the disk does not answer";
    expect(await host.minuteWith({ ...roomy, trouble })).toEqual([0, `NATS ${trouble}`]);
    expect(await host.minuteWith(roomy)).toEqual([0, undefined]);
  });

  it("restarts a server that began with little space when there is more", async () => {
    const host = new Host();
    await host.minuteWith(full);
    expect(await host.minuteWith({ ...roomy, freeBytes: 1e6 })).toEqual([1, undefined]);
    expect(await host.minuteWith(roomy)).toEqual([2, undefined]);
    expect(await host.minuteWith({ ...roomy, freeBytes: 1e12 })).toEqual([2, undefined]);
  });

  it("ignores one bad answer, and limits the restarts of a server whose fault stays", async () => {
    const host = new Host();
    const answers = ["JetStream does not answer"];
    host.fault = () => answers.shift();
    expect(await host.minuteWith(roomy)).toEqual([0, undefined]);
    host.fault = () => "input/output error";
    expect(await host.minuteWith(roomy)).toEqual([3, expect.stringContaining("input/output error")]);
  });

  it("asks the operator to restart a server that baton has not set up", async () => {
    const host = new Host();
    host.isManaged = false;
    host.fault = () => "no space left on device";
    expect(await host.minuteWith(roomy)).toEqual([0, expect.stringMatching(/no space left.*restart nats-server when/)]);
  });
});

describe("a NATS server whose disk stalls (B13)", () => {
  it("keeps running while the cluster needs it, and needs no restart afterwards", async () => {
    const host = new Host();
    expect(await host.minuteWith(stalled)).toEqual([0, `NATS ${stalled.trouble}`]);
    expect(host.isRunning).toBe(true);
    expect(await host.minuteWith(roomy)).toEqual([0, undefined]);
  });

  it("is killed when the others can go on without it, and starts once when the disk works", async () => {
    const host = new Host();
    await host.minuteWith(stalled);
    host.isDispensable = true;
    expect(await host.minuteWith(stalled)).toEqual([0, `NATS ${stalled.trouble}`]);
    expect(host.isRunning).toBe(false);
    expect(await host.minuteWith(roomy)).toEqual([1, undefined]);
    expect(host.isRunning).toBe(true);
  });

  it("is killed again if its supervisor starts it during the stall", async () => {
    const host = new Host();
    host.isDispensable = true;
    await host.minuteWith(stalled);
    await host.start();
    await host.minuteWith(stalled);
    expect(host.isRunning).toBe(false);
  });

  it("is not killed for a disk that refuses writes", async () => {
    const host = new Host();
    host.isDispensable = true;
    await host.minuteWith(full);
    expect(host.isRunning).toBe(true);
  });
});
