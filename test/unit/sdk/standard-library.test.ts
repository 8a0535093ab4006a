/** The libraries run on Node.js 20 without src/runtime/standard-library.ts, although the compiler offers them its functions. */
import { build } from "esbuild";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";

const added =
  /Promise\.withResolvers|Map\.groupBy|DisposableStack|\.intersection\(|\.(?:keys|values|entries)\(\)\.some\(/g;

it.each([
  ["client", false],
  ["events", false],
  ["testing", true],
])("baton/%s names functions that Node.js 20 lacks: %s", async (name, isExpected) => {
  const { outputFiles } = await build({
    absWorkingDir: repositoryRoot,
    entryPoints: [`src/sdk/${name}/${name}.ts`],
    bundle: true,
    packages: "external",
    platform: "node",
    format: "esm",
    minifyWhitespace: true,
    write: false,
  });
  const found = outputFiles.flatMap(({ text }) => text.match(added) ?? []);
  expect(found.length > 0, found.join(" ")).toBe(isExpected);
});
