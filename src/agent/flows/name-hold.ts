/** Holds flow events back while the leader refuses this host its name. The trackers would take them for those of the owner. */
export class NameHold {
  #refusal: PromiseWithResolvers<void> | undefined;

  /** Undefined unless the last answer of a leader was a refusal. */
  get hold(): Promise<void> | undefined {
    return this.#refusal?.promise;
  }

  note(isAdmitted: boolean): void {
    if (isAdmitted) this.#refusal?.resolve();
    this.#refusal = isAdmitted ? undefined : (this.#refusal ?? Promise.withResolvers());
  }
}
