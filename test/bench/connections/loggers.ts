/** The programs that baton is compared with. Each writes a line to a local file for each event. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runCommand } from "../../../services/lab/command.ts";

const bufferBytes = 128 * 1024 * 1024;

export interface Logger extends AsyncDisposable {
  readonly pid: number;
  bytes(): number;
  /** Counts the lines, and empties the file. */
  takeEvents(): Promise<number>;
}

/** Logs only opens. Version 1.4.7 enlarges the buffer of the wrong socket, and would lose the ends, which come in a burst. */
export function startConntrack(namespace: string, directory: string, address: string): Logger {
  const file = join(directory, "conntrack");
  const command = `conntrack -E -e NEW -o timestamp -b ${bufferBytes} -d ${address} >>'${file}' 2>/dev/null`;
  return start(namespace, command, file);
}

export function startUlogd(namespace: string, directory: string, address: string): Logger {
  const file = join(directory, "ulogd");
  const configuration = `[global]
logfile="${file}.log"
stack=entries:NFCT,addresses:IP2STR,output:JSON
[entries]
hash_enable=0
event_mask=5
accept_dst_filter=${address}/32
netlink_socket_buffer_size=${bufferBytes}
netlink_socket_buffer_maxsize=${2 * bufferBytes}
[output]
file="${file}"
`;
  writeFileSync(`${file}.conf`, configuration);
  return start(namespace, `ulogd -c '${file}.conf'`, file, "SIGHUP");
}

/** `flush`: the signal at which the program writes its buffer. */
function start(namespace: string, command: string, file: string, flush?: NodeJS.Signals): Logger {
  writeFileSync(file, "");
  // Linux shares the processors among sessions, and each of baton's services has one too.
  const options = { detached: true, stdio: "inherit" } as const;
  const child = spawn("ip", ["netns", "exec", namespace, "sh", "-c", `exec ${command}`], options);
  const ended = once(child, "exit");
  return {
    get pid() {
      if (child.pid === undefined || child.exitCode !== null) throw new Error(`this has ended: ${command}`);
      return child.pid;
    },
    bytes() {
      if (flush !== undefined) child.kill(flush);
      return statSync(file).size;
    },
    async takeEvents() {
      const lines = Number.parseInt(await runCommand("wc", ["-l", file]), 10);
      truncateSync(file);
      return lines;
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await ended;
    },
  };
}
