/**
 * Runs nftables transactions in this process through libnftables. One call is one transaction.
 *
 * {@link Nftables} owns a context of the library. It must be used in the thread that has created it, and works in the
 * network namespace in which the thread was then. The library aborts the whole process on some expressions that it
 * can't compile. Pass it only rulesets that tests cover, never text from outside.
 */

import { closeSync, writeFileSync } from "node:fs";
import koffi, { type LibraryHandle } from "koffi";
import { KernelError } from "../kernel-error.ts";
import { openMemoryFile, withoutSignals } from "../libc.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { isInUserNamespace, rewritingRefusal } from "../user-namespace.ts";
import { hasTable } from "./nft-objects.ts";

export type NftablesOutcome =
  { readonly ok: true; readonly output: string } | { readonly ok: false; readonly message: string };

export type NftablesListing =
  /** Objects with one key each, as in man 5 libnftables-json, without "metainfo". */
  { readonly ok: true; readonly objects: readonly NftablesObject[] } | { readonly ok: false; readonly message: string };

export type NftablesObject = Readonly<Record<string, unknown>>;

export interface ListOptions {
  /** Omit the elements of sets, which may be very many. */
  readonly terse?: boolean;
}

const libraryName = "libnftables.so.1";
const outputFlag = { stateless: 1 << 2, json: 1 << 4, terse: 1 << 11 } as const;
/** Maximum length of an error message. The library quotes the command, which may have thousands of elements. */
const maxMessageCharacters = 2_000;
const closingDelayMs = 1_000;

interface Library {
  readonly newContext: (flags: number) => bigint | null;
  readonly freeContext: (context: bigint) => void;
  readonly bufferOutput: (context: bigint) => number;
  readonly bufferErrors: (context: bigint) => number;
  readonly setOutputFlags: (context: bigint, flags: number) => void;
  readonly runBuffer: (context: bigint, commands: Uint8Array) => number;
  readonly runFile: (context: bigint, path: string) => number;
  readonly output: (context: bigint) => string | null;
  readonly errors: (context: bigint) => string | null;
}

let loaded: Library | undefined;

export class Nftables implements Disposable {
  /** How often this thread has run commands. */
  static runs = 0;
  readonly #library: Library;
  readonly #netlink: NetlinkSocket;
  #context: bigint | undefined;

  /** @throws KernelError if libnftables or the kernel's nftables support is missing */
  constructor() {
    this.#library = loadLibrary();
    // The library would end the process if it could not open such a socket.
    this.#netlink = new NetlinkSocket(netlinkFamily.netfilter);
    const context = this.#library.newContext(0);
    if (context === null) {
      this.#netlink[Symbol.dispose]();
      throw new KernelError("open nftables", "ENOMEM");
    }
    this.#context = context;
    if (this.#library.bufferOutput(context) !== 0 || this.#library.bufferErrors(context) !== 0) {
      this[Symbol.dispose]();
      throw new KernelError("open nftables", "ENOMEM");
    }
  }

  /** Runs commands in the syntax of `nft -f`, either all of them or none. */
  run(commands: string, options: ListOptions = {}): NftablesOutcome {
    return this.#run(commands, options.terse === true ? outputFlag.terse : 0);
  }

  /** Like {@link run}. @throws Error with nft's message */
  apply(commands: string): void {
    const outcome = this.run(commands);
    if (!outcome.ok) throw new Error(`nftables refused: ${outcome.message}`);
  }

  /** @param command a command with output, such as "list table inet baton"; the output is requested as JSON */
  list(command: string, options: ListOptions = {}): NftablesListing {
    const outcome = this.#run(command, outputFlag.json | (options.terse === true ? outputFlag.terse : 0));
    if (!outcome.ok) return outcome;
    const { nftables } = JSON.parse(outcome.output) as { nftables: readonly NftablesObject[] };
    return { ok: true, objects: nftables.filter((object) => !("metainfo" in object)) };
  }

  /** Returns the output of a command without anything that packets change: elements of sets, and values of counters. */
  text(command: string): NftablesOutcome {
    return this.#run(command, outputFlag.stateless | outputFlag.terse);
  }

  /**
   * The library would read all chains of all tables for this.
   * @param table family and name: "inet baton"
   */
  hasTable(table: string): boolean {
    try {
      return hasTable(this.#netlink, table);
    } catch (error) {
      if (!(error instanceof KernelError)) throw error;
      throw new Error(`can't list the kernel's tables: ${refusal(error.message)}`, { cause: error });
    }
  }

  [Symbol.dispose](): void {
    if (this.#context === undefined) return;
    this.#netlink[Symbol.dispose]();
    this.#library.freeContext(this.#context);
    this.#context = undefined;
  }

  #run(commands: string, flags: number): NftablesOutcome {
    if (commands.includes("\0")) return { ok: false, message: "nftables commands must not contain a zero byte" };
    const bytes = new TextEncoder().encode(`${commands}\0`);
    const outcome = this.#call(flags, (context) => this.#library.runBuffer(context, bytes));
    return outcome.ok || !commands.includes("\n") ? outcome : this.#runAsFile(commands, flags);
  }

  /**
   * Runs refused commands again from a file, to get a better error message: for a buffer the library always quotes the
   * first line, for a file it names the faulty line. If the commands succeed this time, they are applied.
   */
  #runAsFile(commands: string, flags: number): NftablesOutcome {
    const file = openMemoryFile("nftables");
    try {
      writeFileSync(file, commands);
      const path = `/proc/self/fd/${file}`;
      const outcome = this.#call(flags, (context) => this.#library.runFile(context, path));
      return outcome.ok ? outcome : { ok: false, message: outcome.message.replaceAll(`${path}:`, "line ") };
    } finally {
      closeSync(file);
    }
  }

  #call(flags: number, run: (context: bigint) => number): NftablesOutcome {
    const context = this.#context;
    if (context === undefined) throw new Error("nftables was used after it was disposed of");
    Nftables.runs++;
    this.#library.setOutputFlags(context, flags);
    // After a signal, such as that of an ended child, the library would report a committed transaction as refused.
    const result = withoutSignals(() => run(context));
    const output = this.#library.output(context) ?? "";
    const errors = this.#library.errors(context) ?? "";
    return result === 0 ? { ok: true, output } : { ok: false, message: refusal(errors) };
  }
}

let lingering: { readonly nftables: Nftables; readonly closing: NodeJS.Timeout } | undefined;

/**
 * Runs `use` with a context that stays open until a second after its last use. Closing it at once would block for about 10 ms, until
 * the kernel has freed the objects that the last transaction deleted. That would delay the switch of a remap, and so would a new context.
 */
export function withNftables<T>(use: (nftables: Nftables) => T): T {
  lingering ??= { nftables: new Nftables(), closing: setTimeout(closeLingering, closingDelayMs).unref() };
  lingering.closing.refresh();
  return use(lingering.nftables);
}

function closeLingering(): void {
  lingering?.nftables[Symbol.dispose]();
  lingering = undefined;
}

function refusal(errors: string): string {
  const message = errors.trim().slice(0, maxMessageCharacters) || "nftables refused the commands without a reason";
  if (!/Operation not permitted|EPERM/.test(message)) return message;
  if (isInUserNamespace()) return `${rewritingRefusal.cause}; ${rewritingRefusal.next}\n${message}`;
  return `${message}\nrun as root, or with the capability CAP_NET_ADMIN`;
}

function loadLibrary(): Library {
  loaded ??= bindLibrary(openLibrary());
  return loaded;
}

function openLibrary(): LibraryHandle {
  try {
    return koffi.load(libraryName);
  } catch {
    throw new KernelError("load libnftables", "ENOENT", `${libraryName} is missing: apt-get install libnftables1`);
  }
}

function bindLibrary(library: LibraryHandle): Library {
  return {
    newContext: library.func("void *nft_ctx_new(uint32_t flags)"),
    freeContext: library.func("void nft_ctx_free(void *context)"),
    bufferOutput: library.func("int nft_ctx_buffer_output(void *context)"),
    bufferErrors: library.func("int nft_ctx_buffer_error(void *context)"),
    setOutputFlags: library.func("void nft_ctx_output_set_flags(void *context, unsigned int flags)"),
    runBuffer: library.func("int nft_run_cmd_from_buffer(void *context, const void *commands)"),
    runFile: library.func("int nft_run_cmd_from_filename(void *context, const char *path)"),
    output: library.func("const char *nft_ctx_get_output_buffer(void *context)"),
    errors: library.func("const char *nft_ctx_get_error_buffer(void *context)"),
  };
}
