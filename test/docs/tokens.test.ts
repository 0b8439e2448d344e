// `npm test -- vault` runs the commands of the page, which need Vault and the clouds' SDKs.
import { parse } from 'smol-toml';
import { expect, it } from 'vitest';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { configOf, createWorkspace } from '../support/development-kms.ts';
import { blocksOf } from '../support/page.ts';

const PAGE = 'docs/guides/tokens.md';

it("the page's settings are valid, and name the files that its programs read", () => {
  const blocks = blocksOf(PAGE);
  const textOf = (wanted: (language: string) => boolean): string =>
    blocks.flatMap(({ language, text }) => (wanted(language) ? [text] : [])).join('');
  const { core, ...agent } = parse(textOf((language) => language === 'toml'));
  expect(configOf(createWorkspace(), core as Record<string, unknown>).identity.issuer).toBe(
    'https://tokens.example.com',
  );
  const files = parseAgentConfig(agent, PAGE).identity.tokens.map(({ file }) => file);
  expect(textOf((language) => language !== 'toml').match(/\/run\/tokens\/\w+/g)).toEqual(files);
});
