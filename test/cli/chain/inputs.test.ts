import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { chainCommand } from '../../../src/cli/chain/definition.ts';
import { readInputs } from '../../../src/cli/chain/inputs.ts';
import type { ChainAction, ChainOptions } from '../../../src/cli/chain/options.ts';
import { scratch } from '../../support/native/addon.ts';
import { refusedWith } from '../../support/refused-with.ts';

const appId = `0x${'ab'.repeat(20)}` as const;

it.each<[ChainAction, string, ChainOptions]>([
  ['revoke', '--root-epoch does not go with --app-id', { rootEpoch: 0, appId, anyDevice: true }],
  ['revoke', 'name what to revoke', {}],
  ['register', 'name what to register', { rootEpoch: 1 }],
  ['register', '--app-epoch needs --app-id', { appEpoch: 1, activate: true }],
  ['register', '--activate needs --root-epoch or --app-epoch', { activate: true }],
  ['register', '--new-app does not go with --app-id', { newApp: 'shop', appId, anyDevice: true }],
  ['register', '--new-app needs either', { newApp: 'shop' }],
  ['register', '--new-app takes a name', { newApp: 'Shop ', anyDevice: true }],
  ['check', '--explain goes only with', { explain: 'a.json', safe: 'b.json' }],
  ['check', 'give --config, or --contract', { contract: appId, chainId: 1 }],
  ['check', 'rpc_urls', { contract: appId, chainId: 1, rpcUrl: ['no URL'] }],
])('%s says: %s', async (action, text, options) => {
  await expect(readInputs(action, options, {})).rejects.toEqual(refusedWith('USAGE', text));
});

it.each([
  ['config', 'core.auth_api.type is "dev", not "chain"', { core: { auth_api: { type: 'dev' } } }],
  ['roots', 'has no k256_pubkey', { ca_pubkey: '02'.repeat(91) }],
  ['roots', 'has no ca_pubkey', { k256_pubkey: '02'.repeat(33) }],
])('says of the file of --%s: %s', async (option, text, content) => {
  const file = join(await scratch(), 'given.json');
  writeFileSync(file, JSON.stringify(content));
  await expect(readInputs('check', { [option]: file }, {})).rejects.toEqual(refusedWith('USAGE', text));
});

it.each([
  ['it may be given only once', ['--app-id', appId, '--app-id', appId]],
  ['not a whole number', ['--root-epoch', '1.5']],
])('says of an option: %s', (text, words) => {
  for (const command of chainCommand().commands) {
    command.exitOverride().configureOutput({ writeErr() {} });
    expect(() => command.parseOptions(words)).toThrow(refusedWith('commander.invalidArgument', text));
  }
});
