// @ts-check
// Serves evidence that names the keys of Caddy's certificates. See docs/guides/public-site.md.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { DstackClient } from '@dstack/sdk';

const [appCompose, versions] = process.argv.slice(2);
if (!appCompose || !versions) throw new Error("usage: node server.mjs <app-compose.json> <folder of Caddy's storages>");

// Only this version's storage: after an upgrade, Caddy may not have removed the earlier one yet.
const version = createHash('sha256').update(readFileSync(appCompose)).digest('hex');
// The folder is missing until the first certificate arrives. The endpoint looks again for each piece of evidence.
const certificates = join(versions, version, 'certificates');

createServer(new DstackClient().attestationEndpoint({ certificates })).listen(3000, () =>
  process.stdout.write(`attesting the keys in ${certificates}\n`),
);
