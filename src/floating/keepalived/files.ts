/** The files that keepalived sees. In a container they are below another root directory. */
import { readFileSync, readlinkSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { glob } from "../../host/kernel/glob.ts";
import { decodeConfigText } from "../../runtime/config-text.ts";
import type { Files } from "./lines.ts";

const linksMax = 40;

/** @param root like /proc/PID/root, or "" for this process's own files */
export function filesBelow(root = ""): Files {
  const isFile = (file: string): boolean => {
    try {
      return statSync(locate(root, file)).isFile();
    } catch {
      return false;
    }
  };
  return {
    read: (file) => decodeConfigText(readFileSync(locate(root, file))),
    match: (pattern) =>
      glob(join(locate(root, dirname(pattern)), basename(pattern)))
        .map((path) => path.slice(root.length))
        .filter(isFile),
  };
}

/** Follows symbolic links itself, because the kernel would look for an absolute target in this process's own root. */
function locate(root: string, file: string): string {
  if (root === "") return file;
  const steps = file.split("/");
  let path = "/";
  let links = 0;
  for (let step = steps.shift(); step !== undefined; step = steps.shift()) {
    path = join(path, step);
    const target = links < linksMax ? targetOf(root + path) : undefined;
    if (target === undefined) continue;
    links++;
    steps.unshift(...target.split("/"));
    path = target.startsWith("/") ? "/" : dirname(path);
  }
  return root + path;
}

function targetOf(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    // The path is no link, or does not exist.
    return undefined;
  }
}
