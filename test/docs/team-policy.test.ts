import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../support/native/addon.js';
import { follow } from '../support/page.js';
import { policyCommand, version } from '../support/policy-database.js';
import { postgres } from '../support/postgres.js';

it('a team edits its policy, reads the history, and changes a field by hand', async (context) => {
  const [server, folder] = [await postgres(context), await scratch()];
  writeFileSync(join(folder, 'first.json'), '{}\n');
  await policyCommand(`import first.json --policy ${server.url()}`, { cwd: folder });
  const env = { POLICY: server.url(), APP: 'a1'.repeat(20), HASH: version(7) };
  onTestFinished(await follow('docs/guides/team-policy.md', { folder, env }));
  expect(server.sql('SELECT document FROM dstack_policy WHERE revision = 4')).toContain('gatewayAppId');
});
