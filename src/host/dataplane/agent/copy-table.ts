/** The rules that copy packets. They need a table for each family, because a table of the family `inet` can't copy. */

import type { AddressFamily } from "../../../core/flow/address.ts";
import { familyWords } from "../nft/rule-family.ts";
import type { TableContent } from "../nft/table-update.ts";
import { masqueradedChains } from "./masqueraded-rules.ts";
import { copyOpeningChains, copyUnknownChains } from "./opening-rules.ts";
import { reentryChains } from "./reentry-rules.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Earlier versions know this name, so they remove these rules after a downgrade. */
export function copyTableName(family: AddressFamily): string {
  return `${familyWords[family].ip} baton_masqueraded`;
}

/** Undefined if the host copies no packets of the family. */
export function copyTable(scope: RuleScope, family: AddressFamily): TableContent | undefined {
  const chains = [masqueradedChains, copyOpeningChains, copyUnknownChains, reentryChains].flatMap((render) =>
    render(scope, family),
  );
  return chains.length === 0 ? undefined : scope.compile(chains);
}
