import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { agentService } from '../../src/cli/shared/compose/agent-service.ts';
import { newRoot, osImage, project } from '../support/cli/project.ts';
import { follow } from '../support/page.ts';

const DIGEST = 'ab'.repeat(32);

it("the page's Compose files have the printed service, and `dstack init` finds nothing in them", async () => {
  const { folder, init } = await project();
  const own = {
    '<digest of the agent>': DIGEST,
    '<digest of your image>': DIGEST,
    '<application id of the peer>': 'a1'.repeat(20),
  };
  onTestFinished(await follow('docs/guides/agent-container.md', { folder, own }));
  const printed: unknown = parse(agentService(`registry.example.com/dstack-agent@sha256:${DIGEST}`));
  expect(parse(readFileSync(join(folder, 'docker-compose.yaml'), 'utf8'))).toMatchObject(printed as object);
  for (const file of ['docker-compose.yaml', 'rights/docker-compose.yaml'])
    expect((await init({ rootCa: newRoot(), osImage }, file)).warnings, file).toEqual([]);
});
