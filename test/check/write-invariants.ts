/** `npm run invariants`: writes docs/internals/invariants.md, and the tables of docs/internals/security.md. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { withAccessTables } from "./access.ts";
import { repositoryRoot, sourceFiles } from "./files.ts";
import { reportInvariants } from "./invariants.ts";

const spec = readFileSync(join(repositoryRoot, "SPEC.md"), "utf8");
const { page, unknown } = reportInvariants(spec, sourceFiles(repositoryRoot, ["test"]));
writeFileSync(join(repositoryRoot, "docs/internals/invariants.md"), page);
for (const citation of unknown) process.stderr.write(`${citation} is not in SPEC.md\n`);

const security = join(repositoryRoot, "docs/internals/security.md");
writeFileSync(security, withAccessTables(readFileSync(security, "utf8")));
