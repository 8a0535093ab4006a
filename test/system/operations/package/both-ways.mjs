/** Imports and requires baton/client. Prints how many copies it has, and whether each recognises the other's error. */
import { createRequire } from "node:module";
import * as imported from "baton/client";

const required = createRequire(import.meta.url)("baton/client");

function errorOf({ flowKey }) {
  try {
    return flowKey({ address: "no address" });
  } catch (error) {
    return error;
  }
}

const copies = new Set([imported.CallFailed, required.CallFailed]).size;
const recognised = [errorOf(required) instanceof imported.CallFailed, errorOf(imported) instanceof required.CallFailed];
process.stdout.write(JSON.stringify({ copies, recognised }));
