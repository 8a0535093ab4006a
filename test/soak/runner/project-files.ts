/** Finds the test files of the projects in vitest.config.ts that the soak divides among its parts. */
import { globSync } from "node:fs";
import configure from "../../../vitest.config.ts";
import { repositoryRoot } from "../../check/files.ts";
import type { ProjectFiles } from "./parts.ts";

interface Project {
  readonly test: { readonly name: string; readonly include: string[]; readonly exclude?: string[] };
}

export function projectFiles(): ProjectFiles {
  const projects = configure({ mode: "test", command: "serve" }).test?.projects as readonly Project[];
  const filesIn = (names: RegExp): string[] =>
    projects
      .filter(({ test }) => names.test(test.name))
      .flatMap(({ test }) => globSync(test.include, { cwd: repositoryRoot, exclude: test.exclude ?? [] }))
      .sort();
  return { soak: filesIn(/^soak$/), "containers*": filesIn(/^containers/) };
}
