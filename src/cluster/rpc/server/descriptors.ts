/** The compiled proto files, which `npm run generate` writes, by their names and their symbols. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createFileRegistry, type DescFile, fromBinary, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { installationDirectory } from "../../../runtime/installation.ts";

const registry = createFileRegistry(
  fromBinary(FileDescriptorSetSchema, readFileSync(join(installationDirectory, "proto/descriptors.binpb"))),
);

export const serviceNames: readonly string[] = [...registry].flatMap(({ kind, typeName }) =>
  kind === "service" ? [typeName] : [],
);

/** The serialized descriptors of the file and then of all its imports. Empty if there is no such file. */
export function filesByName(name: string): Buffer[] {
  return withImports(registry.getFile(name));
}

/** Like {@link filesByName}. The symbol may also be a method, a field or a value of an enum. */
export function filesBySymbol(symbol: string): Buffer[] {
  const parent = symbol.slice(0, Math.max(0, symbol.lastIndexOf(".")));
  return withImports((registry.get(symbol) ?? registry.get(parent))?.file);
}

function withImports(first: DescFile | undefined): Buffer[] {
  const files = new Set(first && [first]);
  for (const { dependencies } of files) for (const file of dependencies) files.add(file);
  return [...files].map(({ proto }) => Buffer.from(toBinary(FileDescriptorProtoSchema, proto)));
}
