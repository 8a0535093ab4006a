/** For `npm run baseline`: stores the exported types of this checkout, or of the one that the argument names. */
import { resolve } from "node:path";
import { repositoryRoot } from "../files.ts";
import { writeBaseline } from "./baseline.ts";

writeBaseline(resolve(process.argv[2] ?? repositoryRoot));
