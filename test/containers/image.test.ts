/** The image that packaging/Dockerfile builds. */
import { describe, expect, it, vi } from "vitest";
import { version } from "../../src/runtime/version.ts";
import { BatonCluster } from "../../src/sdk/testing/testing.ts";
import { docker, image, leftovers, loadDownloads } from "./docker.ts";

const inImage = (script: string): Promise<string> =>
  docker("run", "--rm", "--network", "none", "--entrypoint", "sh", image, "-ec", script);

describe("the image", () => {
  it("has one Node.js, baton on the PATH, and no tools for development", async () => {
    const found = "find / -xdev -type f '(' -name node -o -name tsc -o -name 'vitest*' ')'";
    expect(await inImage(`${found}; baton --version`)).toBe(`/usr/local/bin/node\n${version}`);
  });

  it("is not built without a network: the build shows its steps, and fails soon with the cause", {
    timeout: 180_000,
  }, async () => {
    // These layers lack the tools for development, which the build of a checkout installs.
    await loadDownloads();
    using written = vi.spyOn(process.stderr, "write").mockReturnValue(true);
    await expect(BatonCluster.buildImage()).rejects.toThrow(
      /^baton's image could not be built: .*request to \S+ failed, reason: \w.*To build it with other options: docker build /s,
    );
    expect(written.mock.calls.join("")).toMatch(/^baton\/testing: step \d+ of \d+: RUN .*\$INSTALL/m);
    expect(await leftovers()).toEqual([]);
  });

  it("runs a tracker without root, unless its data belongs to root", async () => {
    const asTracker = "baton-entrypoint tracker";
    const script = `printf '#!/bin/sh\\nid -un' >/opt/baton/bin/baton; ${asTracker}; baton-entrypoint agent; chown root /var/lib/baton; ${asTracker}`;
    expect(await inImage(script)).toBe("baton\nroot\nroot");
  });
});
