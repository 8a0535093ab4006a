/** `npm run demands [FILE...]`: records the measurements of this checkout's runs, or those in the named files. */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import { measurementsFile, readMeasurements, recordsFile, recordsText } from "./records.ts";

const files = process.argv.length > 2 ? process.argv.slice(2) : [measurementsFile];
const missing = files.find((file) => !existsSync(file));
if (missing !== undefined) {
  process.stderr.write(`${missing} does not exist. Measurements come from  npm run test:further  and the soak.\n`);
  process.exit(1);
}
const measurements = [recordsFile, ...files].flatMap(readMeasurements);
writeFileSync(recordsFile, recordsText(measurements.filter(({ path }) => existsSync(join(repositoryRoot, path)))));
process.stdout.write(`${recordsFile} has ${readMeasurements(recordsFile).length} records\n`);
