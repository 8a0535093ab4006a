/**
 * Waits until a file descriptor can be read. Node.js does that only for kinds of sockets that it knows.
 *
 * One call of `epoll_wait` serves all waiters. It runs in a thread of libuv's pool, and only while somebody waits.
 */
import koffi from "koffi";
import { errnoName, KernelError } from "./kernel-error.ts";

const libc = koffi.load(null);
const cCreate = libc.func("int epoll_create1(int flags)");
const cControl = libc.func("int epoll_ctl(int epoll, int operation, int fd, const void *event)");
const cWait = libc.func("int epoll_wait(int epoll, void *events, int eventsMax, int timeoutMs)");
const cEventFile = libc.func("int eventfd(unsigned int value, int flags)");

const closeOnExec = 0o2000000;
const operation = { add: 1, remove: 2, change: 3 } as const;
const interest = { read: 1, write: 4, once: 1 << 30 } as const;
const forever = -1;
/** The data of a struct epoll_event begins at word 1 on x64 and at word 2 on arm64, so both have this word in it. */
const dataWord = 2;

class Poller {
  readonly #epoll = check(cCreate(closeOnExec));
  /** Can always be written, so the call returns as soon as it asks for that. */
  readonly #alarm = check(cEventFile(0, closeOnExec));
  readonly #waiters = new Map<number, () => void>();
  readonly #event = new Int32Array(4);
  #isWaiting = false;

  constructor() {
    this.#control(operation.add, this.#alarm, 0);
    // A process does not end before the threads of the pool are idle.
    process.once("exit", () => this.#interrupt());
  }

  add(fd: number, onReadable: () => void): void {
    this.#control(operation.add, fd, interest.read);
    this.#waiters.set(fd, onReadable);
    this.#wait();
  }

  remove(fd: number): void {
    this.#waiters.delete(fd);
    this.#control(operation.remove, fd, 0);
    if (this.#isWaiting && this.#waiters.size === 0) this.#interrupt();
  }

  #interrupt(): void {
    this.#control(operation.change, this.#alarm, interest.write);
  }

  #wait(): void {
    if (this.#isWaiting || this.#waiters.size === 0) return;
    this.#isWaiting = true;
    cWait.async(this.#epoll, this.#event, 1, forever, (_error: unknown, events: number) => {
      this.#isWaiting = false;
      if (events === 1) this.#waiters.get(this.#event[dataWord] ?? -1)?.();
      this.#wait();
    });
  }

  #control(what: number, fd: number, events: number): void {
    check(cControl(this.#epoll, what, fd, Int32Array.of(events | interest.once, fd, fd, fd)));
  }
}

let poller: Poller | undefined;

/**
 * May resolve although nothing can be read. A descriptor has one waiter at a time, and must stay open until the wait has
 * ended. Throws the abort reason.
 */
export function readable(fd: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    poller ??= new Poller();
    const end = (): void => {
      signal.removeEventListener("abort", end);
      poller?.remove(fd);
      if (signal.aborted) reject(signal.reason);
      else resolve();
    };
    poller.add(fd, end);
    signal.addEventListener("abort", end);
  });
}

function check(result: number): number {
  if (result < 0) throw new KernelError("wait for events of the kernel", errnoName(koffi.errno()));
  return result;
}
