/** Finds the system's packages that the bundled programs need, and refuses a program that RHEL 9 could not run. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { filesIn, run } from "./checkout.ts";

export interface Program {
  readonly path: string;
  readonly libraries: readonly string[];
  /** Such as GLIBC_2.28. */
  readonly symbolVersions: readonly string[];
}

export interface Dependency {
  readonly deb: string;
  readonly rpm: string;
  readonly versionMin?: string;
}

/** The newest symbol versions of RHEL 9. */
const versionsMax: Readonly<Record<string, string>> = {
  GLIBC: "2.34",
  GLIBCXX: "3.4.29",
  CXXABI: "1.3.13",
  GCC: "7.0.0",
  LIBATOMIC: "1.2",
};
const partOfGlibc = /^(?:lib(?:c|m|dl|rt|pthread|resolv)|ld-linux-[\w-]+)\.so\./;
const otherLibraries: Readonly<Record<string, Dependency>> = {
  "libstdc++.so.6": { deb: "libstdc++6", rpm: "libstdc++" },
  "libgcc_s.so.1": { deb: "libgcc-s1", rpm: "libgcc" },
  "libatomic.so.1": { deb: "libatomic1", rpm: "libatomic" },
};
/** baton loads or starts these while it runs. */
const tools: readonly Dependency[] = [
  { deb: "iproute2", rpm: "iproute" },
  { deb: "libnftables1", rpm: "libnftables.so.1()(64bit)" },
  { deb: "nftables", rpm: "nftables" },
];

const compareVersions = new Intl.Collator("en", { numeric: true }).compare;

export function programsIn(root: string): Program[] {
  const paths = filesIn(root).filter((path) => readFileSync(join(root, path)).toString("latin1", 0, 4) === "\x7fELF");
  return paths.map((path) => {
    const text = run("readelf", ["--wide", "--dynamic", "--version-info", join(root, path)]);
    const needs = text.split("Version needs section")[1] ?? "";
    return {
      path,
      libraries: text.match(/(?<=Shared library: \[)[^\]]+/g) ?? [],
      symbolVersions: needs.match(/(?<=Name: )\S+/g) ?? [],
    };
  });
}

export function dependenciesOf(programs: readonly Program[]): Dependency[] {
  const others = new Set<Dependency>();
  let glibc = "2.17";
  for (const { path, libraries, symbolVersions } of programs) {
    for (const name of symbolVersions) {
      const [, library = "", version = ""] = /^([A-Z]+)_([\d.]+)$/.exec(name) ?? [];
      const max = versionsMax[library];
      if (max === undefined || compareVersions(version, max) > 0)
        throw new Error(`${path} needs ${name}, which RHEL 9 lacks`);
      if (library === "GLIBC" && compareVersions(version, glibc) > 0) glibc = version;
    }
    for (const library of libraries.filter((name) => !partOfGlibc.test(name))) {
      const dependency = otherLibraries[library];
      if (dependency === undefined)
        throw new Error(`${path} needs ${library}: add it to packaging/release/libraries.ts`);
      others.add(dependency);
    }
  }
  return [{ deb: "libc6", rpm: "glibc", versionMin: glibc }, ...others, ...tools];
}
