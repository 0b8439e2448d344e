import { allowedNames, hasRule } from '../../../../lib/crypto/sealed-env/allowed-envs.ts';
import { isVariableName } from '../../../../lib/crypto/sealed-env/variables.ts';
import { shortQuote } from '../../../../lib/encoding/printable.ts';
import { type Application, listed } from './application.ts';

/** A rule for a misspelt name leaves the variable that was meant without one. Any mention of a name counts as a use. */
export function* unusedRuleWarnings({ document, entries, script }: Application): Iterable<string> {
  // Applications start with such an entry, so it is not refused.
  const malformed = entries.filter((entry) => !hasRule(entry) && !isVariableName(entry));
  if (malformed.length > 0)
    yield `allowed_envs has ${listed(
      malformed.map((entry) => shortQuote(entry)),
      32,
    )}, which is no name and restricts nothing: write a rule as "NAME: rule"`;
  const ruled = allowedNames(entries.filter(hasRule));
  if (ruled.length === 0) return;
  // Without the escapes of JSON, whose letters would join the next word.
  const compose = JSON.stringify(document).replaceAll(/\\./g, ' ');
  const words = new Set(`${compose} ${script}`.match(/\w+/g));
  const unused = ruled.filter((name) => !words.has(name));
  if (unused.length > 0)
    yield `allowed_envs has a rule for ${listed(unused, 32)}, which neither the Compose file nor a script uses: check the spelling, because a rule restricts only the name that it has`;
}
