/** A real Docker engine on a host of a lab, with one container that has a published port. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

export interface Container extends AsyncDisposable {
  /** Name of the container's network namespace. */
  readonly namespace: string;
}

/** @param ports as for `docker run --publish`, in TCP and UDP */
export async function publishPort(host: string, ports: string, engineOptions: readonly string[]): Promise<Container> {
  await using resources = new AsyncDisposableStack();
  const namespace = `${host}-container`;
  const groups = (below = "") =>
    globSync([`/sys/fs/cgroup/${namespace}${below}`, `/sys/fs/cgroup/*/${namespace}${below}`]);
  // Control groups belong to no namespace.
  resources.defer(() => {
    for (const group of groups()) execFileSync("find", [group, "-depth", "-type", "d", "-delete"]);
  });
  // `ip netns exec` would hide the control groups.
  const isolated = ["unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];
  const script = [join(import.meta.dirname, "publish.sh"), ports, ...engineOptions];
  const engine = spawn("nsenter", [`--net=/run/netns/${host}`, ...isolated, ...script], {
    stdio: ["pipe", "pipe", "inherit"],
    env: { ...process.env, ENGINE_CGROUP: namespace },
  });
  const ended = once(engine, "exit");
  resources.defer(async () => {
    engine.stdin.end();
    await ended;
  });
  await Promise.race([once(engine.stdout, "data"), ended]);
  const [pid] = groups("/*/cgroup.procs").flatMap((file) => readFileSync(file, "utf8").match(/\d+/) ?? []);
  if (pid === undefined) throw new Error(`Docker has started no container on ${host}`);
  execFileSync("ip", ["netns", "attach", namespace, pid]);
  resources.defer(() => void execFileSync("ip", ["netns", "delete", namespace]));
  return Object.assign(resources.move(), { namespace });
}
