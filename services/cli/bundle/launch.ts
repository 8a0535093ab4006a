/**
 * Runs the script that write.ts has made, with a cache of its compiled code. The cache of Node.js itself has only what is
 * compiled before a module runs. This one is written at the end of a command, so it has every function that was called.
 */
import { closeSync, fstatSync, mkdirSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { Script } from "node:vm";

interface Bundle {
  exports?: { run(args: readonly string[]): Promise<never> };
}

/** `digest` identifies the script's text, of which V8 compares only the length. `load` is the script's `require`. */
export function launch(file: string, digest: string, load: NodeJS.Require): void {
  const args = process.argv.slice(2);
  const { NODE_COMPILE_CACHE: directory, NODE_DISABLE_COMPILE_CACHE: disabled } = process.env;
  const cache = directory && !disabled ? join(directory, "remap-bundle") : undefined;
  const cachedData = cache === undefined ? undefined : readCache(cache, digest);
  const text = `(function (module, require, scriptUrl) {${readFileSync(file, "utf8")}\n})`;
  const script = new Script(text, { filename: file, ...(cachedData && { cachedData }) });
  const isCached = cachedData !== undefined && script.cachedDataRejected !== true;
  // The help text needs few of the functions.
  if (cache !== undefined && !isCached && !args.includes("--help") && !args.includes("-h"))
    process.once("exit", (code) => code === 0 && writeCache(cache, digest, script));
  const bundle: Bundle = {};
  script.runInThisContext()(bundle, load, pathToFileURL(file).href);
  void bundle.exports?.run(args);
}

/** The file is code, so it counts only if nobody but this user or root can have written it. */
function readCache(file: string, digest: string): Buffer | undefined {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(file, "r");
    const { uid, mode } = fstatSync(descriptor);
    if ((uid !== 0 && uid !== process.getuid?.()) || (mode & 0o022) !== 0) return undefined;
    const content = readFileSync(descriptor);
    return content.toString("latin1", 0, digest.length) === digest ? content.subarray(digest.length) : undefined;
  } catch {
    return undefined;
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/** Other commands see the whole file or none, also after a power cut. A user who may not write there goes without. */
function writeCache(file: string, digest: string, script: Script): void {
  const draft = `${file}.${process.pid}`;
  let descriptor: number | undefined;
  try {
    mkdirSync(dirname(file), { recursive: true });
    descriptor = openSync(draft, "wx", 0o644);
    writeFileSync(descriptor, Buffer.concat([Buffer.from(digest), script.createCachedData()]), { flush: true });
    renameSync(draft, file);
  } catch {
    if (descriptor !== undefined) rmSync(draft, { force: true });
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}
