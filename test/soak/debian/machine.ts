/** A Debian system in QEMU, with an emulated processor, so that it also runs where KVM is missing. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { CommandResult } from "../../../services/lab/command.ts";
import type { Cable } from "../../../services/lab/plan.ts";
import { prioritiseSession } from "../../run/session-priority.ts";
import { until } from "../../system/lab-fixture.ts";
import { GuestAgent } from "./guest-agent.ts";

/** Limit of one step. Emulation is about twenty times slower than the host, which may be busy as well. */
export const stepMs = 600_000;

/** QEMU gets a whole processor. With a third of one, an emulated agent misses the keep-alives of its connections. */
const nice = -19;

const emulators = {
  amd64: { command: ["qemu-system-x86_64", "-cpu", "Westmere"], console: "ttyS0" },
  arm64: { command: ["qemu-system-aarch64", "-machine", "virt", "-cpu", "cortex-a72"], console: "ttyAMA0" },
};

export interface MachinePlan {
  /** Directory with vmlinuz, initrd and mostly disk.img. Changes of the disk survive a reboot, and end with QEMU. */
  readonly system: string;
  readonly architecture?: keyof typeof emulators;
  /**
   * `instructions`: the clock advances by a nanosecond with each instruction. Programs then meet their own time limits
   * however slow the emulation is, but can't work with programs outside the machine.
   */
  readonly clock: "real" | "instructions";
  /** The ports of the cables are tap devices in the namespace. The machine's devices are eth0, eth1 and so on. */
  readonly network?: { readonly namespace: string; readonly cables: readonly Pick<Cable, "port" | "linkAddress">[] };
}

export class Machine implements AsyncDisposable {
  readonly #agent: GuestAgent;
  readonly #consoleFile: string;
  readonly #ended: AbortSignal;
  readonly #cleanUp = new AsyncDisposableStack();

  private constructor(agent: GuestAgent, consoleFile: string, ended: AbortSignal) {
    this.#agent = agent;
    this.#consoleFile = consoleFile;
    this.#ended = ended;
  }

  static async boot(plan: MachinePlan): Promise<Machine> {
    await using cleanUp = new AsyncDisposableStack();
    const directory = mkdtempSync(join(tmpdir(), "baton-machine-"));
    cleanUp.defer(() => rmSync(directory, { recursive: true, force: true }));
    const [socket, consoleFile] = [join(directory, "agent"), join(directory, "console")];
    const qemu = spawn("setpriv", ["--pdeathsig", "KILL", ...qemuCommand(plan, socket, consoleFile)], {
      stdio: ["ignore", "ignore", "inherit"],
      detached: true,
    });
    const ended = new AbortController();
    const exit = once(qemu, "exit").then(([code]) => ended.abort(new Error(`QEMU has ended with code ${code}`)));
    cleanUp.defer(async () => {
      qemu.kill("SIGKILL");
      await exit;
    });
    await until("QEMU to start", stepMs, () => {
      ended.signal.throwIfAborted();
      return existsSync(socket) && existsSync(consoleFile);
    });
    if (qemu.pid !== undefined) prioritiseSession(qemu.pid, nice);
    const machine = new Machine(cleanUp.use(new GuestAgent(socket)), consoleFile, ended.signal);
    await machine.#untilBooted();
    // The guest agent may answer before udev has loaded the network driver.
    const devices = plan.network?.cables.length ?? 0;
    if (devices > 0) await machine.run(`until [ -e /sys/class/net/eth${devices - 1} ]; do sleep 1; done`);
    machine.#cleanUp.use(cleanUp.move());
    return machine;
  }

  /** Runs a shell script as root, and returns its result for any exit code. */
  async attempt(script: string, withinMs = stepMs): Promise<CommandResult> {
    const signal = this.#within(withinMs);
    return await this.#agent.result(await this.#agent.start(script, signal), signal);
  }

  async run(script: string, withinMs = stepMs): Promise<string> {
    const { code, stdout, stderr } = await this.attempt(script, withinMs);
    if (code !== 0) throw new Error(`exit code ${code} of: ${script}\n${stdout}${stderr}`);
    return stdout;
  }

  /** Lets systemd stop all services, and returns when the machine has booted again. */
  async reboot(): Promise<void> {
    const restarts = () => this.console().split("reboot: Restarting system").length;
    const before = restarts();
    await this.#agent.start("systemctl reboot", this.#within(stepMs));
    await until("the machine to restart", stepMs, () => restarts() > before);
    await this.#untilBooted();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cleanUp.disposeAsync();
  }

  async #untilBooted(): Promise<void> {
    await this.#agent.untilAnswers(this.#within(stepMs)).catch((cause: unknown) => {
      throw new Error(`the machine does not boot:\n${this.console()}`, { cause });
    });
  }

  console(): string {
    return readFileSync(this.#consoleFile, "utf8");
  }

  #within(timeMs: number): AbortSignal {
    const timeout = new AbortController();
    setTimeout(() => timeout.abort(new Error(`not within ${timeMs} ms`)), timeMs).unref();
    return AbortSignal.any([this.#ended, timeout.signal]);
  }
}

function qemuCommand(plan: MachinePlan, socket: string, consoleFile: string): string[] {
  const { system, clock, network, architecture = "amd64" } = plan;
  const [emulator, disk] = [emulators[architecture], join(system, "disk.img")];
  const kernelOptions = `root=/dev/vda rw console=${emulator.console} quiet net.ifnames=0 mitigations=off cryptomgr.notests no_timer_check tsc=reliable init_on_alloc=0 norandmaps`;
  return [
    ["nice", "-n", String(nice)],
    network === undefined ? [] : ["ip", "netns", "exec", network.namespace],
    [...emulator.command, "-nodefaults", "-display", "none", "-accel", "tcg", "-m", "3072"],
    // With two emulated processors, Node.js crashes while V8 recompiles WebAssembly.
    ["-smp", "1"],
    clock === "real" ? [] : ["-icount", "shift=0"],
    ["-kernel", join(system, "vmlinuz"), "-initrd", join(system, "initrd"), "-append", kernelOptions],
    existsSync(disk) ? ["-drive", `file=${disk},format=raw,if=virtio,cache=unsafe,snapshot=on`] : [],
    ["-chardev", `socket,id=agent,path=${socket},server=on,wait=off`, "-serial", `file:${consoleFile}`],
    ["-device", "virtio-serial", "-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"],
    ["-device", "virtio-rng-pci"],
    ...(network?.cables ?? []).flatMap(({ port, linkAddress }) => [
      ["-netdev", `tap,id=${port},ifname=${port},script=no,downscript=no`],
      ["-device", `virtio-net-pci,netdev=${port},mac=${linkAddress},romfile=`],
    ]),
  ].flat();
}
