import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { documentedFleet } from '../support/documented-fleet.js';
import { follow } from '../support/page.js';

/** Pastes what `dstack kms epochs` advises into the policy file. */
const PASTE = `
const fs = require('node:fs');
const policy = JSON.parse(fs.readFileSync('policy.json'));
const [, append, text] = /policy file +(append to rootEpochs: )?(.*)/.exec(fs.readFileSync(0));
if (append) (policy.rootEpochs ??= []).push(JSON.parse(text));
else Object.assign(policy, JSON.parse('{' + text + '}'));
fs.writeFileSync('policy.json', JSON.stringify(policy));
`;

it('the steps that the command prints rotate the root', async () => {
  const { folder, own } = await documentedFleet('kms-a');
  writeFileSync(join(folder, 'paste.cjs'), PASTE);
  const editor = { '$EDITOR policy.json': 'dstack kms epochs --config kms-a.toml | node paste.cjs' };
  onTestFinished(await follow('docs/guides/rotating-keys.md', { folder, own: { ...own, ...editor } }));
}, 180_000);
