// The weaknesses, in the words that the services log.
import type { Catalogue } from '../../src/daemon/config/weakness.js';
import { AGENT_WEAKNESSES } from '../../src/guest-agent/config/weaknesses.js';
import { KMS_WEAKNESSES } from '../../src/kms/config/weaknesses.js';
import { code, type Page, table } from './page.js';

/** A log has no markup, so code is recognised by its form: a command, an option, or a setting with its value. */
const CODE = /`[^`]+`|--[a-z*-]+|\b\w+[._]\w+(?:\.\w+)*(?: = (?:"[^"]*"|true|false))?/;
/** The keys and values that look like words. */
const NAMES = /\b(?:ca|internal(?:-v0)?|sockets|challenge|(?<=in place of )evidence)\b/;
const MARKED = new RegExp(`${CODE.source}|${NAMES.source}`, 'g');

const withMarkup = (text: string): string =>
  text.replaceAll(MARKED, (found) => (/^[`\d]/.test(found) ? found : code(found)));

function tableOf(catalogue: Catalogue<never>): string {
  return table(
    ['id', 'what it means', 'to remove it'],
    Object.entries(catalogue).map(([id, { says, remedy }]) => [code(id), withMarkup(says), withMarkup(remedy)]),
  );
}

export const page: Page = {
  path: 'docs/reference/weaknesses.md',
  parts: { KMS: tableOf(KMS_WEAKNESSES), agent: tableOf(AGENT_WEAKNESSES) },
};
