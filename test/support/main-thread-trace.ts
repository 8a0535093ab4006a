/** Records the system calls in which the main thread of a running process names a file or uses one. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";

export class MainThreadTrace implements AsyncDisposable {
  readonly #strace: ChildProcess;
  readonly #ended: Promise<unknown>;
  #output = "";

  private constructor(pid: number) {
    // Without --follow-forks, strace attaches only to the thread with this id. It shows the path of each descriptor.
    const calls = "--trace=%file,write,writev,pwrite64,read,pread64,fsync,fdatasync,fstat,getdents64,close";
    this.#strace = spawn("strace", [calls, "--decode-fds=path", "--string-limit=0", `--attach=${pid}`], {
      stdio: ["ignore", "ignore", "pipe"],
    });
    this.#ended = once(this.#strace, "close");
    this.#strace.stderr?.on("data", (chunk) => {
      this.#output += chunk;
    });
  }

  static async attach(pid: number | undefined): Promise<MainThreadTrace> {
    const trace = new MainThreadTrace(pid ?? Number.NaN);
    if (trace.#strace.stderr !== null) await once(trace.#strace.stderr, "data");
    if (!trace.#output.includes("attached")) throw new Error(trace.#output);
    return trace;
  }

  /**
   * Throws if the trace has no call at all, because it would prove nothing then.
   * It leaves out inotify_add_watch. That call reads no file, and another thread has just looked up its directory.
   */
  callsIn(directory: string): readonly string[] {
    const calls = this.#output.split("\n").filter((line) => /^\w+\(/.test(line));
    if (calls.length === 0) throw new Error(`strace has recorded nothing: ${this.#output}`);
    return [...new Set(calls.filter((line) => line.includes(directory) && !line.startsWith("inotify_add_watch(")))];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#strace.kill();
    await this.#ended;
  }
}
