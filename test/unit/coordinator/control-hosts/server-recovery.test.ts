/** When a control host restarts its NATS server. test/system/troubles has real servers and disks. */
import { pino } from "pino";
import { describe, expect, it } from "vitest";
import { ServerRecovery, type StoreDisk } from "../../../../src/coordinator/control-hosts/server-recovery.ts";
import { SimulatedClock } from "../../../support/simulated-clock.ts";

const roomy: StoreDisk = { trouble: undefined, freeBytes: 5e9 };
const full: StoreDisk = { trouble: "can't write to /store: no space left on device", freeBytes: 0 };
const minuteMs = 60_000;

class Host {
  readonly clock = SimulatedClock.withoutEventLoop();
  readonly recovery: ServerRecovery;
  disk = roomy;
  isManaged = true;
  restarts = 0;
  fault = (): string | undefined => undefined;

  constructor() {
    const log = pino({ enabled: false });
    this.recovery = new ServerRecovery({ server: this, writeFault: async () => this.fault(), clock: this.clock, log });
    void this.recovery.run(new AbortController().signal);
  }

  get pid(): number | undefined {
    return this.isManaged ? 100 + this.restarts : undefined;
  }

  async probeDisk(): Promise<StoreDisk> {
    return this.disk;
  }

  async restart(): Promise<void> {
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
