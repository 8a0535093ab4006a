/** The file in which a command has the agent ask its peers. Unlike a drain request, an inquiry makes no host prepare for a move. */
import { join } from "node:path";
import { z } from "zod";
import { systemBootId } from "../../host/kernel/network-identity.ts";
import { removeBootFile, writeBootFile } from "../../runtime/boot-file.ts";
import { addressField } from "../../runtime/config-fields.ts";
import { changeSchema } from "../ports/changes-file.ts";
import { ageMsOf, serviceSchema, stampOfNow } from "./drain-request.ts";
import { readRecord } from "./record.ts";

/** The agent stops asking after this time if the command was killed. It exceeds the longest time limit of a check. */
export const inquiryMaxMs = 75_000;

const inquirySchema = z.object({
  boot: z.string(),
  since: z.string(),
  sinceUptimeMs: z.number(),
  services: z.array(serviceSchema).readonly(),
  /** Checks of the peers' configurations. */
  checks: z.array(z.object({ address: addressField, name: z.string() })).readonly(),
  /** Changes of ports for a drain. */
  offers: z
    .array(changeSchema.extend({ isBinding: z.boolean() }))
    .readonly()
    .default([]),
});

export type Inquiry = Readonly<z.infer<typeof inquirySchema>>;
export type Questions = Pick<Inquiry, "services" | "checks" | "offers">;
export type NamedCheck = Inquiry["checks"][number];

export class InquiryFile {
  readonly path: string;

  constructor({ stateDirectory }: { readonly stateDirectory: string }) {
    this.path = join(stateDirectory, "floating-inquiry.json");
  }

  read(): Inquiry | undefined {
    const inquiry = readRecord(this.path, inquirySchema);
    return inquiry && inquiry.boot === systemBootId() && ageMsOf(inquiry) < inquiryMaxMs ? inquiry : undefined;
  }

  /** The agent asks until the result is disposed. It also asks the open questions of another command. */
  ask({ services = [], checks = [], offers = [] }: Partial<Questions>): Inquiry & Disposable {
    const time = stampOfNow();
    const open = this.read();
    const all = {
      services: union(services, open?.services),
      checks: union(checks, open?.checks),
      offers: union(offers, open?.offers),
    };
    writeBootFile(this.path, `${JSON.stringify({ ...time, ...all })}\n`);
    const end = (): void => {
      if (this.read()?.since === time.since) removeBootFile(this.path);
    };
    return { ...time, services, checks, offers, [Symbol.dispose]: end };
  }
}

function union<T>(some: readonly T[], others: readonly T[] = []): T[] {
  return [...new Map([...some, ...others].map((each) => [JSON.stringify(each), each])).values()];
}
