/** Delays the frames on a cable of a lab. It uses VDE's programs, because not every kernel has netem. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runCommand } from "../../services/lab/command.ts";
import { killed } from "./killed.ts";
import { until } from "./until.ts";

export const hasWirefilter: boolean =
  spawnSync("sh", ["-c", "command -v vde_switch && command -v wirefilter"]).status === 0;

export interface CablePlace {
  /** The namespace of the bridge. */
  readonly namespace: string;
  readonly bridge: string;
  /** The cable's end at the bridge; at most 13 characters. */
  readonly port: string;
}

export interface SlowCable extends AsyncDisposable {
  /** For each direction. */
  set(faults: { readonly delayMs: number; readonly jitterMs: number; readonly lossPercent: number }): Promise<void>;
}

const startMs = 30_000;

/** Puts wirefilter between the port and its bridge. It passes frames at once until `set` is called. */
export async function slowCable({ namespace, bridge, port }: CablePlace): Promise<SlowCable> {
  await using resources = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "baton-cable-"));
  resources.defer(() => rmSync(directory, { recursive: true, force: true }));
  const [hub, control] = [join(directory, "hub"), join(directory, "control")];
  const [near, far, ownBridge] = [`${port}-n`, `${port}-f`, `${port}-b`];
  const ip = (words: string) => runCommand("ip", ["-n", namespace, ...words.split(" ")]);
  // Both programs end when their standard input does.
  const start = (...command: string[]): ChildProcess =>
    resources.adopt(
      spawn("ip", ["netns", "exec", namespace, ...command], { stdio: ["pipe", "ignore", "inherit"] }),
      killed,
    );
  await ip(`link add ${ownBridge} up type bridge mcast_snooping 0`);
  for (const tap of [near, far]) await ip(`tuntap add ${tap} mode tap`);
  start("vde_switch", "--hub", "--tap", near, "--sock", hub);
  await until("vde_switch listens", startMs, () => existsSync(join(hub, "ctl")));
  start("wirefilter", "-v", `${hub}:tap://${far}`, "-M", control);
  await until("wirefilter listens", startMs, () => existsSync(control));
  await ip(`link set ${near} up master ${ownBridge}`);
  await ip(`link set ${far} up master ${bridge}`);
  await ip(`link set ${port} master ${ownBridge}`);
  const running = resources.move();
  return {
    async set({ delayMs, jitterMs, lossPercent }) {
      await order(control, `delay ${delayMs}+${jitterMs}`);
      await order(control, `loss ${lossPercent}`);
    },
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}

async function order(control: string, command: string): Promise<void> {
  const socket = connect(control).setEncoding("utf8");
  let said = "";
  socket.on("data", (text: string) => {
    said += text;
  });
  try {
    await once(socket, "data");
    socket.write(`${command}\n`);
    await until(`wirefilter accepts "${command}"`, startMs, () => said.includes("1000 Success"));
  } finally {
    socket.destroy();
  }
}
