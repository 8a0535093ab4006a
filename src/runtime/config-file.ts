/** Reads and writes the configuration files of services, for the services and for the commands that change them. */
import { readFileSync, statSync } from "node:fs";
import { type Document, isMap, LineCounter, parseDocument } from "yaml";
import { decodeConfigText } from "./config-text.ts";
import { readYaml } from "./config-yaml.ts";
import { replaceDurableFile } from "./durable-file.ts";

const configBytesMax = 1_048_576;

/** The file is too large, or is not YAML. The message names the file. */
export class InvalidConfigFile extends Error {}

/** Accepts every supported encoding and line end. */
export function readConfigText(path: string): string {
  const { size } = statSync(path);
  if (size > configBytesMax)
    throw new InvalidConfigFile(
      `${path}: the file has ${size} bytes; the maximum for a configuration is ${configBytesMax}`,
    );
  return decodeConfigText(readFileSync(path));
}

/** The settings with their comments. */
export function readConfigDocument(path: string): Document {
  const lines = new LineCounter();
  const yaml = readYaml(readConfigText(path), lines);
  if (yaml.ok) {
    if (isMap(yaml.document.contents) || yaml.document.toJS() === null) return yaml.document;
    throw new InvalidConfigFile(`${path} can't be read: expected settings, such as "name: vm-a"`);
  }
  const [fault] = yaml.faults;
  throw new InvalidConfigFile(
    `${path} can't be read: line ${lines.linePos(fault?.offset ?? 0).line}: ${fault?.message}`,
  );
}

/** For the text in a backup. Versions up to 0.4.0 have saved it with its original line ends. */
export function parseConfigText(text: string): Document {
  return parseDocument(decodeConfigText(Buffer.from(text)));
}

export function configText(document: Document): string {
  return document.toString({ lineWidth: 0 });
}

/** Writes UTF-8 atomically. The file keeps its owner and mode, and a symbolic link keeps its target. */
export function writeConfigDocument(path: string, document: Document): void {
  replaceDurableFile(path, configText(document));
}
