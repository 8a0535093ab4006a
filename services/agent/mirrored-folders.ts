/** The files that every running agent keeps in its memory. */
import { forcedDirectoryIn } from "../../src/floating/address-state.ts";
import type { MirroredFolder } from "../../src/runtime/file-mirror.ts";

const smallFiles = /^(?:floating-.+|drain-hook|sysctls)\.json$/;

export function agentFolders(stateDirectory: string): readonly MirroredFolder[] {
  return [
    { directory: stateDirectory, covers: (name) => smallFiles.test(name) },
    { directory: forcedDirectoryIn(stateDirectory), covers: () => true },
  ];
}
