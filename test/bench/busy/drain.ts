/** A keepalived pair that `baton floating drain` drains. */
import { Lan } from "../../system/floating/lan.ts";
import { until } from "../../system/lab-fixture.ts";
import { type Move, run } from "./move.ts";

export async function openDrain(baton: string, overSeconds: number): Promise<Move> {
  await using resources = new AsyncDisposableStack();
  const lan = resources.use(new Lan(4));
  const command = (host: string, ...args: string[]): string[] => [
    baton,
    "floating",
    ...args,
    "--directory",
    lan.directory(host),
  ];
  const floating = (host: string, ...args: string[]): Promise<string> =>
    run([...lan.inside(host), ...command(host, ...args)]);
  for (const [host, peer, priority] of [
    ["lb1", "lb2", 150],
    ["lb2", "lb1", 100],
  ] as const) {
    lan.startKeepalived(host, priority);
    await floating(host, "add", lan.address, "--peer", lan.own(peer));
    // These fill the cache of compiled code. A process that must compile TypeScript takes 40 MB more than a package's.
    await run([...lan.inside(host), baton, "agent", "--print-config", "--config", `${lan.directory(host)}/agent.yaml`]);
    await floating(host, "resume");
    // Without the admin port, as by default.
    lan.start(`agent-${host}`, host, baton, "agent", "--config", `${lan.directory(host)}/agent.yaml`);
  }
  await lan.untilHeldBy("lb1");
  await lan.untilHealthy("lb1");
  const owned = resources.move();
  return {
    address: lan.address,
    namespaces: { source: lan.namespaceOf("lb1"), target: lan.namespaceOf("lb2"), client: lan.namespaceOf("far") },
    show: () => floating("lb1", "list"),
    async begin() {
      lan.start("drain", "lb1", ...command("lb1", "drain"));
      await until("the move", 120_000, () => /has taken \S+ over/.test(lan.log("drain"))).catch(() => {
        throw new Error(`the address has not moved:\n${lan.log("drain")}`);
      });
    },
    async cut() {
      await lan.kill("drain", "SIGINT");
      await floating("lb1", "wait", "--deadline=1ms", "--on-deadline=cut", `--cut-over=${overSeconds}s`);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
