/** Types of the part of `hashring` that baton uses. The package has no types of its own. */
declare module "hashring" {
  // biome-ignore lint/style/noDefaultExport: that is how the package exports it.
  export default class HashRing {
    constructor(servers: Readonly<Record<string, { readonly vnodes: number }>>);
    /** Returns the first `size` distinct servers, starting from the key's position on the ring. */
    range(key: string, size: number): string[];
  }
}
