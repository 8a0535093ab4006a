/** The NATS server of a control host hangs with its connections open, while the host's other services run. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { expect } from "vitest";
import type { Row, Trouble } from "../trouble.ts";

const serverOf = ({ site, host }: Row): ChildProcess => site.cluster.process(host, "nats");

/** baton does not restart a server that answers nothing at all. */
export const pausedNats: Trouble = {
  name: "paused NATS",
  roles: ["control host"],
  begin: async (row) => void serverOf(row).kill("SIGSTOP"),
  cause: ({ site, host }) =>
    site.controlHosts.length === 1
      ? /no connection to NATS/
      : new RegExp(`On ${host}, the NATS server does not answer`),
  end: async (row) => void serverOf(row).kill("SIGCONT"),
};

/** Go repeats an interrupted call forever, so the writer keeps the locks of its stream. strace ends with the server. */
const endlessWrites = ["--follow-forks", "--trace=pwrite64", "--inject=pwrite64:error=EINTR:delay_exit=200ms"];
let hung: ChildProcess | undefined;

/** The slowest recovery: the server answers pings, but neither requests to JetStream nor SIGTERM. A full disk causes that only by chance. */
export const hungJetStream: Trouble = {
  name: "hung JetStream",
  roles: ["control host"],
  async begin(row) {
    hung = serverOf(row);
    await once(spawn("strace", [...endlessWrites, `--attach=${hung.pid}`], { stdio: "ignore" }), "spawn");
  },
  cause: ({ host }) => new RegExp(`${host}: .*JetStream does not answer; baton restarts nats-server`),
  afterwards: async () => expect(hung?.signalCode).toBe("SIGKILL"),
};
