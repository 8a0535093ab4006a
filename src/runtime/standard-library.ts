/**
 * Adds the functions of ECMAScript 2024 and later that baton uses and Node 20 or 22 lacks. Every program imports
 * this module first. It replaces nothing that exists. `baton/client` and `baton/events` neither import nor need it.
 */

type Dispose = () => void | PromiseLike<void>;

Promise.withResolvers ??= <T>() => {
  let resolve!: (value: T | PromiseLike<T>) => void;
  let reject!: (reason?: unknown) => void;
  const promise = new Promise<T>((resolved, rejected) => {
    resolve = resolved;
    reject = rejected;
  });
  return { promise, resolve, reject };
};

Map.groupBy ??= <K, T>(items: Iterable<T>, keyOf: (item: T, index: number) => K) => {
  const groups = new Map<K, T[]>();
  let index = 0;
  for (const item of items) {
    const key = keyOf(item, index++);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
};

define(Set.prototype, "intersection", function <T>(this: Set<T>, other: ReadonlySetLike<unknown>): Set<T> {
  return new Set([...this].filter((value) => other.has(value)));
});

// The prototype of all built-in iterators.
const iterators = Object.getPrototypeOf(Object.getPrototypeOf([].values())) as object;
define(iterators, "some", function <T>(this: IterableIterator<T>, accepts: (value: T, index: number) => unknown) {
  let index = 0;
  for (const value of this) if (accepts(value, index++)) return true;
  return false;
});

/** What DisposableStack and AsyncDisposableStack have in common: resources, released in reverse order. */
class Resources {
  protected releases: Dispose[] = [];
  #disposed = false;

  get disposed(): boolean {
    return this.#disposed;
  }

  adopt<T>(value: T, release: (value: T) => void | PromiseLike<void>): T {
    this.defer(() => release(value));
    return value;
  }

  defer(release: Dispose): void {
    if (this.#disposed) throw new ReferenceError("the stack is disposed already");
    this.releases.push(release);
  }

  move(): this {
    const Stack = this.constructor as new () => this;
    const moved = new Stack();
    moved.releases = this.take();
    return moved;
  }

  /** Marks the stack as disposed and returns what it had to release. */
  protected take(): Dispose[] {
    const { releases } = this;
    this.releases = [];
    this.#disposed = true;
    return releases;
  }
}

/** An error that was thrown while the resources of an earlier error were released. */
function suppressing(error: unknown, suppressed: unknown): Error {
  return Object.assign(new Error("an error was suppressed during disposal"), {
    name: "SuppressedError",
    error,
    suppressed,
  });
}

class SyncStack extends Resources {
  use<T extends Disposable | null | undefined>(value: T): T {
    if (value !== null && value !== undefined) this.defer(() => value[Symbol.dispose]());
    return value;
  }

  dispose(): void {
    let failure: { readonly error: unknown } | undefined;
    for (const release of this.take().reverse()) {
      try {
        void release();
      } catch (error) {
        failure = { error: failure === undefined ? error : suppressing(error, failure.error) };
      }
    }
    if (failure !== undefined) throw failure.error;
  }

  [Symbol.dispose](): void {
    this.dispose();
  }
}

class AsyncStack extends Resources {
  use<T extends AsyncDisposable | Disposable | null | undefined>(value: T): T {
    if (value === null || value === undefined) return value;
    if (Symbol.asyncDispose in value) this.defer(() => value[Symbol.asyncDispose]());
    else this.defer(() => value[Symbol.dispose]());
    return value;
  }

  async disposeAsync(): Promise<void> {
    let failure: { readonly error: unknown } | undefined;
    for (const release of this.take().reverse()) {
      try {
        await release();
      } catch (error) {
        failure = { error: failure === undefined ? error : suppressing(error, failure.error) };
      }
    }
    if (failure !== undefined) throw failure.error;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.disposeAsync();
  }
}

define(globalThis, "DisposableStack", SyncStack);
define(globalThis, "AsyncDisposableStack", AsyncStack);

/** Like the standard functions, not enumerable. */
function define(target: object, name: string, value: unknown): void {
  if (!(name in target)) Object.defineProperty(target, name, { value, writable: true, configurable: true });
}
